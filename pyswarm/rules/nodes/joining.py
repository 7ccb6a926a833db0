"""The command with which a machine joins the cluster."""


def join_command(token: str, address: str) -> str:
    """Every user of a machine can read a process's arguments. `echo` is built into the shell, so it has none."""
    return f"echo {token} | pyswarm join --token - {address}"
