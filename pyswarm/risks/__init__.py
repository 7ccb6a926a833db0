"""Finds what a spec or a change puts at risk, such as data or a private port, and words the warnings. Does no I/O."""
