"""Keeps a stack's volume that holds only an image's files up to date with that image."""
