"""Decides which tasks a service needs, by its mode: replicated, global, job or scheduled job."""
