"""Sets up backups, backs up on request and restores volumes."""
