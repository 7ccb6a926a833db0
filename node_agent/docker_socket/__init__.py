"""The Docker socket (`/var/run/docker.sock`) that containers on this node can mount."""
