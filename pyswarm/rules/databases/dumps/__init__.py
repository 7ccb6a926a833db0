"""The format of database dumps, and the scripts that make and load them with an image's own tools. Does no I/O."""
