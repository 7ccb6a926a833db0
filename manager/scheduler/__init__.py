"""The scheduler, which assigns tasks to nodes.

Filters rule out unsuitable nodes and give a reason for each. The remaining nodes are ranked, by the same rules for
scaling, draining and rebalancing.
"""
