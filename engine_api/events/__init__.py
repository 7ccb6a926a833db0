"""`docker events`: cluster changes and local actions in Docker's event format."""
