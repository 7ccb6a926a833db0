"""Judges and explains objects of every kind, for `why`, `status`, the web UI and notifications. Does no I/O."""
