"""What managers, nodes and clients share about backups: their rules, the state of backups and copies, and restic."""
