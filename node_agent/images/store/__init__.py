"""The image store: runs buildah on it, reads its files, and lists and mounts its images.

It also records each image's names, owner and registry digests, and has the registry client. `library.Library` holds
the state that the other image packages share.
"""
