"""Keeps the images of releases on two nodes, and removes those that no release needs."""
