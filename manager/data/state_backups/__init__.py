"""Backs up and verifies the cluster's state, and checks the destination of all backups."""
