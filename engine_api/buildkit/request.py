"""Converts a BuildKit client's build options to a node's build request. Does no I/O."""

from collections.abc import Iterable, Mapping, Sequence

from engine_api.buildkit.definitions import image_location
from engine_api.buildkit.pb import messages_pb2 as pb
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases, ignored
from pyswarm.images.references import registry_of, tagged

FRONTEND = "dockerfile.v0"
UPLOADED = "http://buildkit-session"
"""URL prefix of a context that the client reads from its standard input."""
_EXPORTERS = ("", "moby", "image")


def arguments(options: Mapping[str, str], exporter: str, exported: Mapping[str, str]) -> BuildImage:
    """Convert a BuildKit client's request to a `BuildImage` command. Raises Invalid for unsupported options.

    `options` are the options of the Dockerfile frontend. `exporter` is the type of the build's output, and `exported`
    has that output's attributes, such as the image names.
    """
    if exporter not in _EXPORTERS:
        raise Invalid(
            f"the output {exporter!r} is not supported: a build always produces an image in the cluster"
        )
    if options.get("requestid"):
        raise Invalid(
            f"the BuildKit request {options['requestid']} is not supported: this builder can only build images"
        )
    if "," in options.get("platform", ""):
        raise Invalid("multi-platform builds are not supported: build each platform separately")
    contexts = dict(_with_prefix(options, "context:"))
    if others := sorted(
        name for name, location in contexts.items() if location.startswith(("input:", "oci-"))
    ):
        raise Invalid(
            f"build context {others[0]}: only directories, images and URLs are supported as additional contexts"
        )
    return BuildImage(
        context="-",
        tags=tuple(tagged(name) for name in exported.get("name", "").split(",") if name),
        args=dict(_with_prefix(options, "build-arg:")),
        labels=dict(_with_prefix(options, "label:")),
        target=options.get("target", ""),
        no_cache="no-cache" in options,
        pull=options.get("image-resolve-mode") == "pull",
        network=options.get("force-network-mode", ""),
        extra_hosts=tuple(host for host in options.get("add-hosts", "").split(",") if host),
        shm_size=int(options.get("shm-size") or 0),
        ulimits=tuple(each for each in options.get("ulimit", "").split(",") if each),
        platforms=(options["platform"],) if options.get("platform") else (),
        additional_contexts=contexts,
        limits={"cgroup-parent": options["cgroup-parent"]} if options.get("cgroup-parent") else {},
    )


def resolve_inputs(options: Mapping[str, str], inputs: Mapping[str, pb.Definition]) -> dict[str, str]:
    """Return the frontend's options, with each context that is another build's result replaced by that image."""
    images = {f"input:{name}": image_location(definition) for name, definition in inputs.items()}
    resolved = dict(options)
    for name, location in _with_prefix(options, "context:"):
        if image := images.get(location):
            resolved[f"context:{name}"] = image
    return resolved


def _with_prefix(options: Mapping[str, str], prefix: str) -> Iterable[tuple[str, str]]:
    return ((name.removeprefix(prefix), value) for name, value in options.items() if name.startswith(prefix))


def registries(dockerfile: str, arguments: Mapping[str, str]) -> Sequence[str]:
    """Return the domains of the registries from which a Dockerfile's base images may be pulled."""
    domains = dict.fromkeys(registry_of(name) for name in bases(dockerfile, arguments))
    return [domain for domain in domains if domain]


def excluded(ignore: str) -> list[str]:
    """Convert the text of a `.dockerignore` file to a list of exclude patterns, for requesting the build context from a
    BuildKit client."""
    return [f"!{pattern}" if exception else pattern for pattern, exception in ignored(ignore)]
