"""Mounts that stand for a project's relative binds: read-only bundles, and volumes that bundles are applied to."""
