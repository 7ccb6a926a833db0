"""Decides where the volumes' data lives: moves, replication, failover and groups. `manager.volumes` copies it."""
