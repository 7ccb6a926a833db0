"""Temporary copies of a stack: previews that run its code on its data."""
