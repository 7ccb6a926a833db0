"""Address pools, LAN networks, and the paths between nodes with their encryption."""
