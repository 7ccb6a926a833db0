"""Backups: their series, references, retention and credentials, and which images they need."""
