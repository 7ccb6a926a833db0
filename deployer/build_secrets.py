"""Finds the secrets that only builds use, but that the cluster stores."""

from pyswarm.identity.stack_names import stack_filter
from pyswarm.specs import base_name
lazy from compose.convert import StackSpecs
lazy from pyswarm.client import Client


async def stored_copy_warnings(client: Client, specs: StackSpecs) -> list[str]:
    """Return a warning for each stored version. A deploy does not remove it, since another stack may use it."""
    if not specs.build_only_secrets:
        return []
    stored = [secret.spec for secret in await client.secrets([stack_filter(specs.stack)])]
    return [
        f"only builds use the secret {spec.name}, but the cluster stores it, so the stack's operators can read it: "
        f"run `pyswarm secret rm {spec.name}`, and replace its value"
        for spec in stored
        if base_name(spec) in specs.build_only_secrets
    ]
