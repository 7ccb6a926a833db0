"""Stacks: their revisions, rollbacks, previews, repositories and generated values."""
