"""Dockerfiles built by pyswarm and by BuildKit, which must give the same files and configuration."""
