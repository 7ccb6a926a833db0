"""Saves images and volume data into a cluster backup, and restores them from it."""
