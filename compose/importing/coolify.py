"""Recognizes and converts Coolify's templates."""

import re
from collections.abc import Collection, Generator, Iterable, Sequence
from contextlib import contextmanager, suppress

from compose.budget import Budget
from compose.errors import ComposeErrors, Position, Problem, Source, refusal
from compose.importing.coolify_addresses import Addresses, declares_address
from compose.importing.coolify_mounts import MOUNT_KEYS, convert_mounts, declare_volumes, undeclared_volumes
from compose.importing.coolify_variables import (
    ADDRESS,
    RANDOM,
    Rewriter,
    Use,
    generate_entry,
    uses,
    variable_name,
)
from compose.importing.document import Data, Document, as_list, pairs

MAX_ENTRIES = 2000
_HEADER = re.compile(r"^# slogan:", re.MULTILINE)
_PREFILLED = re.compile(r"\$\{\w+:\?(\d+|true|false)\}")
_SIGNS = re.compile(r"# slogan:|SERVICE_|exclude_from_hc|content:|is_?[dD]irectory")
"""A file without any of these is no template, and need not be parsed again for a hint."""
_READ_IN_CONTAINER = re.compile(r"\$\$\{?(\w+)")
_WITHOUT_EQUIVALENT = re.compile(r"SERVICE_SUPABASE(ANON|SERVICE)_\w+|COOLIFY_\w+")
_ANCHORED_LIST = re.compile(r": &([\w-]+) *\n((?: *(?:[-#].*)?\n)+)")
_MERGE = re.compile(r"^( +)<<: \*([\w-]+) *\n((?:\1\w+: [\w$/].*\n)*)", re.MULTILINE)


def expand_list_merges(source: Source) -> Source:
    """Write out each `<<: *list` of a template. Coolify's parser accepts it, but it is invalid YAML."""
    text, budget = source.text.replace("\r\n", "\n"), Budget()
    lists = dict(_ANCHORED_LIST.findall(text)) if _HEADER.search(text) else {}

    def expand(merge: re.Match[str]) -> str:
        indent, anchor, entries = merge.groups()
        block = lists.get(anchor, "")
        lines = [line.strip() for line in block.splitlines()]
        budget.spend(Position(source), values=len(lines), size=len(block) + len(indent) * len(lines))
        if not (items := [line for line in lines if line.startswith("- ")]):
            return merge[0]
        items += ["- " + entry.strip().replace(": ", "=", 1) for entry in entries.splitlines()]
        return "".join(f"{indent}{item}\n" for item in items)

    expanded = _MERGE.sub(expand, text)
    return source if expanded == text else Source(source.name, expanded)


def is_template(document: Document, own: Collection[str] = ()) -> bool:
    """Return whether the file relies on something that only Coolify does. The user sets the variables `own`."""
    # A variable that always has a default or a message is the user's own, whatever its name.
    expected = {use.name for use in uses(document.data) if not use.operator}
    expected.update(*map(_unfilled, document.services.values()))
    services = document.services.values()
    mounts = (mount for service in services for mount in as_list(service.get("volumes")))
    return (
        any(map(is_coolify_variable, expected.difference(_generated(document), own)))
        or any("exclude_from_hc" in service for service in services)
        or any(isinstance(mount, dict) and mount.keys() & MOUNT_KEYS for mount in mounts)
        or bool(_has_coolify_style(document) and undeclared_volumes(document))
    )


def _has_coolify_style(document: Document) -> bool:
    """Return whether the file has the catalogue's header, or a value where Compose has a message: `${PORT:?80}`."""
    return bool(_HEADER.search(document.source.text) or _PREFILLED.search(document.source.text))


def is_coolify_variable(name: str) -> bool:
    """Return whether Coolify fills this variable with an address or a random value."""
    return bool(ADDRESS.fullmatch(name) or RANDOM.fullmatch(name))


def import_hints(sources: Iterable[Source]) -> list[Problem]:
    """Return advice to import each of the files that is a template."""
    hints: list[Problem] = []
    for source in dict.fromkeys(sources):
        with suppress(ComposeErrors):
            if _SIGNS.search(source.text) and is_template(Document(expand_list_merges(source))):
                message = (
                    "this looks like a Coolify template: first run `pyswarm stack import FILE --domain HOST`"
                )
                hints.append(Problem(message, "", Position(source)))
    return hints


@contextmanager
def hints_in_errors() -> Generator[None]:
    """Add `import_hints` to the ComposeErrors that the block raises."""
    try:
        yield
    except ComposeErrors as errors:
        if hints := import_hints(problem.position.source for problem in errors.problems):
            raise ComposeErrors((*errors.problems, *hints), errors.warnings, errors.ungenerated) from None
        raise


def convert_coolify(document: Document, domains: Sequence[str], supplied: Collection[str]) -> None:
    """Convert the document if it is a template. `domains` are the values of `--domain`, and `.env` sets `supplied`."""
    if domains and not any(map(ADDRESS.fullmatch, _variables(document))):
        document.note("--domain", "not used: the file has no SERVICE_URL_* or SERVICE_FQDN_* variable")
    # A variable that .env sets is no sign of Coolify, unless --domain or the catalogue's header says so too.
    if not is_template(document, () if domains or _HEADER.search(document.source.text) else supplied):
        if "include" not in document.data:
            declare_volumes(document)
        return
    mounts = sum(len(as_list(service.get("volumes"))) for service in document.services.values())
    if len(_variables(document)) + mounts > MAX_ENTRIES:
        raise refusal(
            f"the template has more than {MAX_ENTRIES} variables and mounts", Position(document.source)
        )
    document.note("services", "read as a Coolify template, whose services share defaults and a network")
    convert_mounts(document)
    _convert_variables(document, Addresses(document, domains))
    declare_volumes(document)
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
        elif name.startswith("COOLIFY_VOLUME_"):
            replacements[name] = name.removeprefix("COOLIFY_VOLUME_").lower()
        elif _WITHOUT_EQUIVALENT.fullmatch(name):
            document.not_converted(
                name, "pyswarm cannot make this value: set it with `pyswarm stack env set`"
            )
            replacements[name] = f"${{{name}:?Coolify makes this value, but pyswarm cannot}}"
    defaults = _shared_defaults(document)
    filled = {*defaults, *replacements, *filter(RANDOM.fullmatch, variables)}
    for service in document.services.values():
        _fill_environment(document, service, filled, addresses)
    rewriter = Rewriter(lambda name: addresses.value(name) or replacements.get(name), defaults)
    document.data = rewriter.rewrite(document.data)
    addresses.add_domains()


def _shared_defaults(document: Document) -> dict[str, str]:
    """Return each variable's first default, which Coolify stores as its value for all services.

    Coolify reads the text of `${NAME:?text}` as a default too. In other files that text is usually a message,
    which must not become a password."""
    operators = ("-", "?") if _has_coolify_style(document) else ("-",)
    first: dict[str, Use] = {}
    for use in uses([service.get("environment") for service in document.services.values()]):
        if use.operator.endswith(operators) and use.operand and not is_coolify_variable(use.name):
            first.setdefault(use.name, use)
    if prefilled := [name for name, use in first.items() if "?" in use.operator]:
        document.note(", ".join(prefilled), "the text after ? is now the default, as in Coolify: check it")
    return {name: use.operand for name, use in first.items()}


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
