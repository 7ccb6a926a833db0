"""The commands about a stack's releases: its history, rollbacks and one-off commands."""
