"""Simulates Compose-style stacks on the cluster of `tests.sim`, and checks their lifecycle rules."""
