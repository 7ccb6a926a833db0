"""Fuzzing of the parsers, and the inputs that it found."""
