"""The sockets that a manager keeps open for the Engine API and the web UI, whose servers run only on demand."""
