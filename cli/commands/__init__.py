"""The commands, one module per command group. `cli.main` imports a module only when its command is used."""
