"""Returns a stack to an earlier time."""
