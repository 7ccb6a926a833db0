"""The soak: a small, unattended server under releases, scheduled jobs, crashes and power cuts."""
