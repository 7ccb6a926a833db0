"""Stores the bundles of project files that deploys ship (`pyswarm.rules.bundles.bundle_format`).

A bundle's record is part of the control loop's state. Its chunks are in etcd too, but are read and written directly, so
that they cost the leader no memory and do not delay a failover. A record is written before its chunks and deleted after
them, so a new leader can always find every chunk."""
