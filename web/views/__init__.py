"""Converts the cluster's objects, summaries and events into the data that the browser shows."""
