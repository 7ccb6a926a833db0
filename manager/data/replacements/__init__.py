"""Gives volumes other data, and keeps what they had as a restore point."""
