"""The rolling upgrade of a cluster, and the packages that it sends to the nodes."""
