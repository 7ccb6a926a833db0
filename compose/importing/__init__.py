"""Converts files that were written for other tools into ordinary Compose files: `pyswarm stack import`."""
