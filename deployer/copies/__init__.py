"""Keeps an original's values from its copies: `originals` finds the stacks of which a new one is a copy, and
`local_values` finds what a copy would get from this machine."""
