"""Changes this machine: creating, joining and leaving a cluster, and running a multi-node lab."""
