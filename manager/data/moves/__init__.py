"""Moves volumes between nodes."""
