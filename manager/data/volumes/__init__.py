"""A volume's users, its consistency group and its home node. Does no I/O."""
