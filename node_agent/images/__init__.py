"""The node's images, managed with buildah.

Each package imports only those before it: `store`, `builds`, `collection`, `transfer`. `assembly` creates their
components.
"""
