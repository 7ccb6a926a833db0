"""Decides what a command does to a project: from a snapshot and options to a list of steps. Does no I/O."""
