"""Turns a staged change into the risks that its user should know first. `table` is the entry. Does no I/O."""
