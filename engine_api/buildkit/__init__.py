"""Implements the parts of BuildKit's gRPC API that `docker build` needs when it uses the buildx plugin.

BuildKit itself does not run: pyswarm's nodes build the images themselves.
"""
