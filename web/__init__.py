"""The web UI: a client of the control API that runs in its own process."""
