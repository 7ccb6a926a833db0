"""Whole operations on a cluster, for any client. They report events, return data and print nothing."""
