"""Compares the same container, as seen from inside, under pyswarm and under a real dockerd."""
