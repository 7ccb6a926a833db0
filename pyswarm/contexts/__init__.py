"""Contexts: the stored connections to remote clusters, and how a client connects through one."""
