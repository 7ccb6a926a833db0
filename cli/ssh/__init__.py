"""Reaches managers and installs nodes through the system's `ssh`."""
