"""Installs another version of pyswarm beside the running one, switches to it, and switches back if necessary."""
