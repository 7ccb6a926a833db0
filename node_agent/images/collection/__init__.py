"""Removes images and build cache: on request, as garbage, to keep disk space free, and when they are damaged."""
