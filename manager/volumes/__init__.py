"""Moves, replicates and backs up volumes. The leader coordinates these operations, and the nodes' agents copy
the data."""
