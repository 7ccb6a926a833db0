"""The commands about a stack's releases: its deploys, history, rollbacks and one-off commands."""
