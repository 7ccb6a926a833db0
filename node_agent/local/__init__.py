"""What root can do on a node without the managers: the agent's own socket, and the disk reserve."""
