"""Recognizes and converts Coolify's templates."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress

from compose.errors import ComposeErrors, Position, Problem, Source
from compose.importing.coolify_addresses import Addresses, declares_address
from compose.importing.coolify_mounts import MOUNT_KEYS, convert_mounts, declare_volumes, undeclared_volumes
from compose.importing.coolify_variables import ADDRESS, RANDOM, Rewriter, generate_entry, uses, variable_name
from compose.importing.document import Data, Document, as_list, pairs

_HEADER = re.compile(r"^# slogan:", re.MULTILINE)
_READ_IN_CONTAINER = re.compile(r"\$\$\{?(\w+)")
_WITHOUT_EQUIVALENT = re.compile(r"SERVICE_SUPABASE(ANON|SERVICE)_\w+|COOLIFY_\w+")


def is_template(document: Document) -> bool:
    """Return whether the file relies on something that only Coolify does."""
    generated = _generated(document)
    services = document.services.values()
    mounts = (mount for service in services for mount in as_list(service.get("volumes")))
    return (
        any(is_coolify_variable(name) and name not in generated for name in _variables(document))
        or any("exclude_from_hc" in service for service in services)
        or any(isinstance(mount, dict) and mount.keys() & MOUNT_KEYS for mount in mounts)
        or bool(_HEADER.search(document.source.text) and undeclared_volumes(document))
    )


def is_coolify_variable(name: str) -> bool:
    """Return whether Coolify fills this variable with an address or a random value."""
    return bool(ADDRESS.fullmatch(name) or RANDOM.fullmatch(name))


def import_hints(sources: Iterable[Source]) -> list[Problem]:
    """Return advice to import each of the files that is a template."""
    hints: list[Problem] = []
    for source in dict.fromkeys(sources):
        with suppress(ComposeErrors):
            if is_template(Document(source)):
                message = "this looks like a Coolify template: convert it with `pyswarm stack import FILE --domain HOST`"
                hints.append(Problem(message, "", Position(source)))
    return hints


def convert_coolify(document: Document, domains: Sequence[str]) -> None:
    """Convert the document if it is a template. `domains` are the values of `--domain`."""
    if domains and not any(map(ADDRESS.fullmatch, _variables(document))):
        document.note(
            "--domain", "not used, because the file has no SERVICE_URL_* or SERVICE_FQDN_* variable"
        )
    if not is_template(document):
        if "include" not in document.data:
            declare_volumes(document)
        return
    convert_mounts(document)
    declare_volumes(document)
    _convert_variables(document, Addresses(document, domains))
    for service in document.services.values():
        if service.pop("exclude_from_hc", False):  # Coolify's mark for a service that may end
            service.setdefault("restart", "on-failure")
        # Coolify connects all services to one network, besides those that they name.
        if isinstance(service.get("networks"), dict):
            service["networks"].setdefault("default", None)
        elif service.get("networks"):
            document.append(service, "networks", "default")


def _variables(document: Document) -> list[str]:
    """Return the variables that the file interpolates, or lists in `environment` for Coolify to fill."""
    names = [use.name for use in uses(document.data)]
    for service in document.services.values():
        names += _unfilled(service)
    return list(dict.fromkeys(names))


def _unfilled(service: Data) -> list[str]:
    environment = pairs(service.get("environment"))
    return [key for key, value in environment.items() if value in (None, "") or declares_address(key, value)]


def _generated(document: Document) -> set[str]:
    entries = as_list(pairs(document.data.get("x-pyswarm")).get("generate"))
    return {str(entry.get("name") if isinstance(entry, dict) else entry) for entry in entries}


def _convert_variables(document: Document, addresses: Addresses) -> None:
    variables, generated = _variables(document), _generated(document)
    replacements = {f"SERVICE_NAME_{variable_name(name)}": name for name in document.services}
    for name in variables:
        if name not in generated and (entry := generate_entry(name)):
            document.append(document.mapping(document.data, "x-pyswarm"), "generate", entry)
        elif _WITHOUT_EQUIVALENT.fullmatch(name):
            document.not_converted(
                name, "pyswarm cannot make this value: set it with `pyswarm stack env set`"
            )
            replacements[name] = f"${{{name}:?Coolify makes this value, but pyswarm cannot}}"
    # Coolify stores a variable's first default as its value for all services.
    defaults: dict[str, str] = {}
    for use in uses([service.get("environment") for service in document.services.values()]):
        if "-" in use.operator and use.operand and not is_coolify_variable(use.name):
            defaults.setdefault(use.name, use.operand)
    filled = {*defaults, *replacements, *filter(RANDOM.fullmatch, variables)}
    for service in document.services.values():
        _fill_environment(document, service, filled, addresses)
    rewriter = Rewriter(lambda name: addresses.value(name) or replacements.get(name), defaults)
    document.data = rewriter.rewrite(document.data)
    addresses.add_domains()


def _fill_environment(
    document: Document, service: Data, filled: Collection[str], addresses: Addresses
) -> None:
    """Pass a service the variables that it lists without a value, or that its commands and inline files read.

    Coolify passes every variable to every container, which would spread each password over the whole stack."""
    configs, environment = pairs(document.data.get("configs")), service.get("environment")
    files = [configs.get(str(pairs(config).get("source"))) for config in as_list(service.get("configs"))]
    listed = pairs(environment)
    read = [name for name in _READ_IN_CONTAINER.findall(str([service, files])) if name not in listed]
    values = {
        name: addresses.value(name) or f"${{{name}}}"
        for name in (*_unfilled(service), *read)
        if name in filled or addresses.value(name)
    }
    if isinstance(environment, list):
        entries = {name: f"{name}={value}" for name, value in values.items()}
        environment[:] = [entries.get(str(entry).partition("=")[0], entry) for entry in environment]
        environment += [entry for name, entry in entries.items() if name not in listed]
    elif values:
        service["environment"] = listed | values
