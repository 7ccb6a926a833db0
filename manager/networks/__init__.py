"""Networks: addresses and ports, each network's members, and the paths between nodes."""
