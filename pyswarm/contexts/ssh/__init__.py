"""Reaches a manager through the system's `ssh`."""
