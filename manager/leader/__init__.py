"""Assembles the leader: `parts` builds what is shared, `workers` lists the background work, and `api` binds the gRPC
methods. `manager.leadership` runs the result for one term."""
