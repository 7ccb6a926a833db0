"""Tells the user how to unlock a manager."""

UNLOCK_HINT = """To unlock a swarm manager after it restarts, run the `pyswarm unlock`
command and provide the following key:

    {key}

Please remember to store this key in a password manager, since without it you
will not be able to restart the manager.
"""
