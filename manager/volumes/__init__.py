"""Volume copies, which the leader directs and the agents carry out: moves, replicas and backups."""
