"""Converts Compose files to the specs of services, networks, volumes, secrets and configs.

The loader runs in passes, all of which are pure except for reading the files.
"""
