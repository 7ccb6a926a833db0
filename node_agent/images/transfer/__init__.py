"""Moves images into and out of the store: registry lookups, pulls and pushes, archives, and copies between nodes."""
