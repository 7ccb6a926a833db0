"""The leader directs agents to copy volumes: for moves, and for the replicas and backups that survive a node's loss."""
