"""The bundles of project files that this node's tasks mount."""
