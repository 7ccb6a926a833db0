"""The node agent: runs assigned tasks as OCI containers and reports their status."""
