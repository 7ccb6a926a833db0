"""Replaces a service's tasks by plan: rolling updates, rollbacks and canaries."""
