"""Keeps one task alive in each slot: start order, restarts, evidence of service, and the deletion of old records."""
