"""Nodes: their removal, evictions, drains, reboots and rebalancing."""
