"""Container logs on this node: reading, rotation and forwarding to log servers."""
