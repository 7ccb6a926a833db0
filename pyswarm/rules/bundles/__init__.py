"""The project files that deploys ship to the nodes."""
