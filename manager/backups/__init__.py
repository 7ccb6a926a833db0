"""Backs up and verifies the cluster's state and images, and sets up the destination of all backups."""
