"""The cluster's history: events, failures and resource usage of the last 30 days (ADR 0190)."""
