"""Builds images for users who are not administrators, without trusting their Dockerfiles or buildah's confinement.

The whole build runs as an unprivileged user, with a root file system, an image store and a network of its own. The node
takes only the finished image from it, as it would from any registry. See ADR 0151."""
