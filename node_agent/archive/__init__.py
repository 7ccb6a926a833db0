"""Copying files into and out of containers (`docker cp`, `docker export`)."""
