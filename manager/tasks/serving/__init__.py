"""Gathers the evidence that tasks serve, also without a health check. Does no I/O.

`ports` chooses what a new task has to listen on. `reconciler` has the nodes check tasks' routes, and stores what
follows from the answers and the proxies' counters: `failures` for the service's health, and `trials` for its update."""
