"""A seeded storm of user commands and faults against services with data: `python -m tests.chaos.storm`, as root."""
