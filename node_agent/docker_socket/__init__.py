"""The Docker socket that containers on this node can mount."""
