"""Task placement: filters that give a reason for each rejected node, and one ranking for scaling, drains and
rebalancing."""
