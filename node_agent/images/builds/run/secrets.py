"""Reads the secrets that a step asks for. Blocking."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from node_agent.images.builds.plan.steps import Run, SecretMount
from node_agent.images.builds.run.options import RunOptions
from pyswarm.errors import Invalid


def read_secret(mount: SecretMount, options: RunOptions) -> bytes | None:
    """Return a secret's content, or None if it is optional and the build lacks it. Raises Invalid."""
    secret = options.secrets.get(mount.id)
    if secret is None:
        if mount.required:
            raise Invalid(f"secret {mount.id} is required: pass it with --secret, or in build.secrets")
        return None
    if (value := secret.get("value")) is not None:
        return value.encode(errors="surrogateescape")
    source = Path(secret.get("source", ""))
    if not source.is_file():
        raise Invalid(f"build.secrets: there is no file {source} for secret {mount.id}")
    return source.read_bytes()


def secret_variables(step: Run, options: RunOptions) -> Mapping[str, str]:
    """Return the variables that hold secrets. As in BuildKit, that of a missing secret is empty."""
    variables: dict[str, str] = {}
    for mount in step.mounts:
        if isinstance(mount, SecretMount) and mount.env is not None:
            content = read_secret(mount, options) or b""
            if b"\0" in content:  # runc's own error would show the secret
                raise Invalid(
                    f"secret {mount.id} has a null byte, so it cannot be a variable: mount it as a file"
                )
            variables[mount.env] = content.decode(errors="surrogateescape")
    return variables
