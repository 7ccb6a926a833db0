"""Tells the user which addresses the cluster's networks take."""


def pool_hint(pools: tuple[str, ...]) -> str:
    return (
        f"Networks get their addresses from {', then '.join(pools)}.\n"
        "If containers must reach other machines there, run 'pyswarm swarm update --default-addr-pool CIDR'."
    )
