"""Named volumes on this node: storage, usage tracking, replicas, moves and backups."""
