"""The data that services write, and its earlier states. Each folder builds on those after it.

risks           what a change would do to data, and whether that refuses it
state_backups   the backups of the cluster's own state
backups         volumes' backups, and PostgreSQL's log
replicas        copies on other nodes, and failover
requests        what users ask of a volume
replacements    the one procedure that gives volumes other data
moves           moves between nodes
restore_points  the states that one can return to, their making and their end
transfers       the leader's tools for work on the nodes
volumes         a volume's users, group and home node

`manager.mounts` has the records that they all read, and `manager.releases.restores` adds a stack's code to its data."""
