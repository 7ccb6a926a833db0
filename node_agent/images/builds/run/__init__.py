"""Executes the RUN steps of a build in containers."""
