"""`pyswarm compose`: the commands of `docker compose`."""
