"""Injects seeded faults into a real cluster, then checks that nothing was lost or left behind."""
