"""The options and the output of the commands for backups and restores."""
