"""Finds the secrets whose earlier values a rollback would restore. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from pyswarm.objects import Secret
from pyswarm.specs import ServiceSpec, base_name, domain_secrets, with_container


def find(
    spec: ServiceSpec, recorded: Sequence[Secret], running: ServiceSpec | None, in_use: Sequence[Secret]
) -> dict[str, Secret]:
    """Map the name of each rotated secret of a stored spec to its successor among the secrets `in_use`.

    A successor is another version of the secret, or the secret that the running service mounts at the same path."""
    files = spec.task.container.secrets
    used = {*(file.source_name for file in files), *domain_secrets(spec)}
    versions = {base_name(secret.spec): secret for secret in in_use}
    successors = {
        old.spec.name: versions.get(base_name(old.spec)) for old in recorded if old.spec.name in used
    }
    by_id = {secret.id: secret for secret in in_use}
    mounted = (
        {file.target: by_id.get(file.source_id) for file in running.task.container.secrets} if running else {}
    )
    successors |= {
        file.source_name: mounted[file.target] for file in files if file.target and file.target in mounted
    }
    return {name: secret for name, secret in successors.items() if secret and secret.spec.name != name}


def keep(spec: ServiceSpec, rotated: Mapping[str, Secret]) -> ServiceSpec:
    """Return the spec with each rotated secret replaced by its successor."""
    files = tuple(
        replace(file, source_id=secret.id, source_name=secret.spec.name)
        if (secret := rotated.get(file.source_name))
        else file
        for file in spec.task.container.secrets
    )
    names = {name: secret.spec.name for name, secret in rotated.items()}
    domains = tuple(route.with_secrets(lambda name: names.get(name, name)) for route in spec.domains)
    return with_container(replace(spec, domains=domains), secrets=files)


def warning(secret: Secret) -> str:
    return (
        f"secret {base_name(secret.spec)} has changed, and this rollback restores its earlier value: "
        "`pyswarm stack rollback --keep-secrets` keeps the current one"
    )
