"""Random projects, commands and failures, compared with a real Docker Compose (`make test-compose-seeds`)."""
