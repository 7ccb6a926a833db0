"""Keeps the images of releases on two nodes and in backups, and removes those that no release needs."""
