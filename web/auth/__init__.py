"""Decides who sent a request, and whether it came from the web UI's own pages."""
