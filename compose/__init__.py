"""Converts Compose files to specs. The loader runs in passes, all of which are pure except for reading the files."""
