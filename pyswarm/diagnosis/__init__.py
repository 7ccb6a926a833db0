"""Judges, explains and summarizes the state of objects for `why`, `status`, the web UI and notifications. Does no I/O:
`pyswarm.remote` fetches the objects."""
