"""Derives from the cluster state where traffic goes: proxy nodes and routes' targets. Does no I/O."""
