"""The commands, one module per noun. `cli.main` imports a module only when its command is used."""
