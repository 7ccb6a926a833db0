"""Derives from the cluster state where traffic goes: network members, proxy nodes and routes' targets. Does no I/O."""
