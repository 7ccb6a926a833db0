"""What root does on a node with the manager's own code: creating, backing up and restoring a cluster."""
