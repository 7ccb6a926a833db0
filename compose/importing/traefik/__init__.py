"""Converts Traefik's labels into domains."""
