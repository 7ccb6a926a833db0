"""The leader's side of the paths between nodes: addresses, the peer table, and switching encryption (ADR 0011)."""
