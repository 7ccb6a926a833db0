"""Runs untrusted image builds in a sandbox: builds from git repositories, and builds by users who are not
administrators. Neither the Dockerfile nor the builder's own isolation is trusted.

The whole build runs as an unprivileged user, with its own root file system, image store and network. The node
imports only the finished image from the sandbox, as it would from any registry. See ADR 0151.
"""
