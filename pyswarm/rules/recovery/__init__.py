"""Decides to which moment a stack returns."""
