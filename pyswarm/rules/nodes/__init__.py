"""Nodes: their reboots, drains, disks and firewalls."""
