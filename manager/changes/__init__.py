"""Validates requested changes of the desired state, and stages them in a transaction, for the API and the workers."""
