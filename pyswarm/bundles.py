"""Bundles: the sets of a project's files that deploys ship to the nodes."""

CONTENT = "content"
"""The entry, at the top of a bundle or of a project path's volume, that holds the bound file or directory."""
MAX_FILES = 100_000
"""The most files and directories that one stack can ship."""
