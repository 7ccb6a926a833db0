"""The steps that clients take through the control API: fetching status and logs, waiting for services, sending commands
to agents, and running terminal sessions. Whole operations belong in `pyswarm.operations`."""
