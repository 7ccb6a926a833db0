"""Builds images in a sandbox for git repositories and for users who are not administrators, without trusting their
Dockerfiles or buildah's isolation.

The whole build runs as an unprivileged user, with its own root file system, image store and network. The node
imports only the finished image from the sandbox, as it would from any registry. See ADR 0151.
"""
