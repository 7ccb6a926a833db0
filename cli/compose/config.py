"""`pyswarm compose config`: prints the resolved project, or lists its services, images and so on. Needs no cluster."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from cli.compose.group import source_options
from cli.compose.scope import ComposeCommand, note
from cli.compose_files import Sources, rendered, show_warnings
from deployer.projects.errors import UnknownService
from pyswarm.errors import Invalid
lazy from cli.output.table import aligned
lazy from compose.interpolate import Variable
lazy from compose.load import Passes
lazy from compose.project import Project, render
lazy from compose.tree import Node, mapping
lazy from deployer.credentials import registry_auth
lazy from deployer.projects.specs import closure
lazy from node_agent.images.store.auth import decode_header
lazy from node_agent.images.store.registry import Registry
lazy from pyswarm.images.references import parse

_LISTS = ("services", "images", "volumes", "networks", "models", "profiles", "variables", "environment")


@click.command(cls=ComposeCommand)
@source_options
@click.option("-p", "--project-name", default="", hidden=True)
@click.option(
    "--format",
    type=click.Choice(("yaml", "json", "table")),
    default=None,
    help="Output format: yaml or json, or table with --variables.",
)
@click.option("-o", "--output", default="", help="Save to file (default to stdout).")
@click.option("-q", "--quiet", is_flag=True, help="Only validate, print nothing.")
@click.option("--services", "list_services", is_flag=True, help="Print the service names, one per line.")
@click.option("--images", "list_images", is_flag=True, help="Print the image names, one per line.")
@click.option("--volumes", "list_volumes", is_flag=True, help="Print the volume names, one per line.")
@click.option("--networks", "list_networks", is_flag=True, help="Print the network names, one per line.")
@click.option("--models", "list_models", is_flag=True, help="Print the model names, one per line.")
@click.option("--profiles", "list_profiles", is_flag=True, help="Print the profile names, one per line.")
@click.option("--variables", "list_variables", is_flag=True, help="Print model variables and default values.")
@click.option(
    "--environment", "list_environment", is_flag=True, help="Print environment used for interpolation."
)
@click.option("--hash", "hash_of", default="", metavar="SERVICE|*", help="Print the service config hash.")
@click.option("--no-env-resolution", is_flag=True, help="Don't resolve service env files.")
@click.option("--no-consistency", is_flag=True, help="Don't check model consistency.")
@click.option("--no-interpolate", is_flag=True, help="Don't interpolate environment variables.")
@click.option("--no-normalize", is_flag=True, help="Don't normalize compose model.")
@click.option("--no-path-resolution", is_flag=True, help="Don't resolve file paths.")
@click.option(
    "--resolve-image-digests", is_flag=True, help="Pin image tags to digests by querying the registries."
)
@click.option("--lock-image-digests", is_flag=True, help="Print an override file with image digests.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
def config(
    format: str | None,
    output: str,
    quiet: bool,
    hash_of: str,
    no_interpolate: bool,
    names: tuple[str, ...],
    **options: Any,
) -> None:
    """Parse, resolve and render compose file in canonical format."""
    chosen = next((kind for kind in _LISTS if options[f"list_{kind}"]), "")
    if no_interpolate and (chosen not in ("", "variables") or hash_of or _digests(options)):
        raise Invalid(
            "--no-interpolate prints the whole model, and can only be combined with --format, --output, "
            "--quiet, --no-normalize, --no-path-resolution and --variables"
        )
    if names and (no_interpolate or chosen == "variables"):
        flag = "--no-interpolate" if no_interpolate else "--variables"
        note(f"service filtering is not applied when {flag} is set")
    sources = Sources.of(options)
    if chosen == "variables":
        found = sources.variables()
        _print("" if quiet else _variables(found, format or ""), output)
        return
    if no_interpolate:
        model = dict(sorted(sources.template(_passes(options)).items()))
        _print("" if quiet else rendered(model, format), output)
        return
    passes = _passes(options)
    if chosen:  # no list shows a service's variables
        passes = replace(passes, env_files=False)
    hashed = () if hash_of in ("", "*") else hash_of.split(",")
    project = replace(sources, services=(*names, *hashed)).project(passes)
    show_warnings((*project.warnings, *project.advice))
    if names:
        project = _select_services(project, names)
    if _digests(options):
        project = _pin_images(project)
    if quiet:
        return
    if chosen:
        text = _list_output(project, chosen)
    elif hash_of:
        text = _hashes(project, hash_of)
    elif options["lock_image_digests"]:
        text = rendered(_locks(project), format)
    else:
        text = rendered(project.canonical(keep_env_files=bool(options["no_env_resolution"])), format)
    _print(text, output)


def _digests(options: Mapping[str, Any]) -> bool:
    return bool(options["resolve_image_digests"] or options["lock_image_digests"])


def _passes(options: Mapping[str, Any]) -> Passes:
    return Passes(
        paths=not options["no_path_resolution"],
        env_files=not options["no_env_resolution"],
        defaults=not options["no_normalize"],
        consistency=not options["no_consistency"],
    )


def _print(text: str, output: str) -> None:
    """Write the text to the file `output`, or to standard output."""
    if output:
        Path(output).write_text(text)
    else:
        click.echo(text, nl=False)


def _select_services(project: Project, names: Sequence[str]) -> Project:
    """Return the project reduced to these services and their dependencies."""
    kept = closure(project, names)
    nodes = {name: node for name, node in mapping(project.tree.get("services")).items() if name in kept}
    services = {name: each for name, each in project.services.items() if name in kept}
    return _with_services(replace(project, services=services), nodes)


def _with_services(project: Project, nodes: dict[str, Node]) -> Project:
    """Return the project with the YAML nodes of its services replaced."""
    services = project.tree.get("services")
    assert services is not None, "the nodes came from the project's services"
    entries = {**mapping(project.tree), "services": services.replaced(nodes)}
    return replace(project, tree=project.tree.replaced(entries))


# ------------------------------------------------------------------------------------------- image digests


def _pin_images(project: Project) -> Project:
    """Return the project with each image pinned to its current digest in the registry.

    Raises NotFound, PermissionDenied or Unavailable, depending on the registry's response."""
    known: dict[str, str] = {}
    nodes: dict[str, Node] = {}
    for name, node in mapping(project.tree.get("services")).items():
        image = node.get("image")
        nodes[name] = node
        if image is None or not image.text():
            continue
        if image.text() not in known:
            known[image.text()] = _pinned_name(image.text())
        nodes[name] = node.replaced({**mapping(node), "image": image.replaced(known[image.text()])})
    return _with_services(project, nodes) if nodes else project


def _pinned_name(image: str) -> str:
    """Return the image name in the pinned form that Docker Compose uses: `docker.io/library/postgres:16@sha256:...`."""
    reference = parse(image)
    if reference.digest:
        return image
    registry = Registry(reference.registry_host, decode_header(registry_auth(image)))
    return f"{reference.domain}/{reference.path}:{reference.tag}@{registry.digest(reference)}"


def _locks(project: Project) -> dict[str, object]:
    """Return a Compose override file that only pins each service's image, for --lock-image-digests."""
    services = {
        name: {"image": image.text()}
        for name, node in sorted(mapping(project.tree.get("services")).items())
        if (image := node.get("image")) is not None
    }
    return {"services": services}


# ------------------------------------------------------------------------------------------- lists


def _list_output(project: Project, kind: str) -> str:
    """Return the output of `--services`, `--images` or another list option."""
    if kind == "environment":
        return "".join(f"{key}={value}\n" for key, value in sorted(project.environment.items()))
    if kind == "images":
        found = [
            service.image or f"{project.name}-{name}" for name, service in sorted(project.services.items())
        ]
    elif kind == "profiles":
        all_services = [*project.services.values(), *project.disabled.values()]
        found = sorted({name for service in all_services for name in service.profiles})
    elif kind == "services":
        found = sorted(project.services)
    else:
        value = project.canonical().get(kind)
        found = sorted(str(key) for key in value) if isinstance(value, dict) else []
        if kind == "models":
            found = [project.models[key].model for key in found]
    return "".join(f"{name}\n" for name in found)


def _variables(found: Sequence[Variable], format: str) -> str:
    if format in ("json", "yaml"):
        shown = {
            each.name: {
                "Name": each.name,
                "DefaultValue": each.default,
                "PresenceValue": each.alternate,
                "Required": each.required,
            }
            for each in found
        }
        if format == "json":
            return render(shown, "json", indent=4)
        lowercase = {
            name: {key.lower(): value for key, value in fields.items()} for name, fields in shown.items()
        }
        return render(lowercase, "yaml", indent=4)
    lines = ["NAME\tREQUIRED\tDEFAULT VALUE\tALTERNATE VALUE"]
    for variable in found:
        lines.append(
            f"{variable.name}\t{str(variable.required).lower()}\t{variable.default}\t{variable.alternate}"
        )
    return aligned(lines)


def _hashes(project: Project, hash_of: str) -> str:
    names = sorted(project.services)
    wanted = names if hash_of == "*" else hash_of.split(",")
    missing = [name for name in wanted if name not in names]
    if missing:
        raise UnknownService(missing[0])
    return "".join(f"{name} {project.hash(name)}\n" for name in wanted)
