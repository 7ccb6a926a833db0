"""The command-line interface, with one module per command group. Expensive imports are lazy."""
