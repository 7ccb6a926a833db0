"""The rules that specs must follow, shared by Compose files, the command line and the managers."""
