"""The leader has agents copy volumes: those that move, and those that are to outlive their node."""
