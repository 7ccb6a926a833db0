"""Moves tasks off and onto nodes: evictions, drains, shutdowns, reboots and rebalancing."""
