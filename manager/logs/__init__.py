"""Answers queries for container logs, whose files stay on the nodes that wrote them."""
