"""Simulates a team's releases of two stacks, and checks their identity, order, scope and truth."""
