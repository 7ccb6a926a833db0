"""Returns a stack's code and data to an earlier time, or gives it a copy of another's data."""
