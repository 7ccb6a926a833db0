"""Volumes: their moves, copies, replicas, failover, backups and removal.

- `handlers`, `changes` and `copy_requests` stage users' requests, and the `*_risks` modules judge them.
- Reconcilers decide: `moves`, `drain`, `failover`, `groups`, `left_data` and `rejoin`.
- Workers have the agents act: `mover`, `replicator`, `backup_scheduler`, `backup_verifier`, `disk_check` and `remover`.

`manager.mounts` has the records that they all read."""
