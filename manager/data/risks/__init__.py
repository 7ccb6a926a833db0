"""Finds what a change would do to data, for refusals, warnings and plans. Does no I/O."""
