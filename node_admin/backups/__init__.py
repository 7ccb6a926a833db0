"""Saves a cluster with its images and volume data into a file, and restores it on a new machine."""
