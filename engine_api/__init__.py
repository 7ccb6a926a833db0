"""The Docker Engine API server. It runs in its own process as a client of the control API, with a module per object
type."""
