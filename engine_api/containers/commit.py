"""POST /commit (`docker commit`): creates an image from a container and its configuration."""

import json
from collections.abc import Sequence

from aiohttp import web

from engine_api.containers import host_config, view
from engine_api.containers.archives import accessible_container
from engine_api.containers.logs_stats import find, image_of
from engine_api.events.local_events import publish_container_event, publish_image_event
from engine_api.http.request import Call, Route, json_response
from engine_api.routes.registry import tagged
from engine_api.structs.fields import Json, as_int, as_labels, as_object, as_texts
from pyswarm.api.node_commands import Commit
from pyswarm.client import Client
from pyswarm.errors import Invalid
from pyswarm.images.references import familiar
from pyswarm.remote import node_client

_SETS = ("ExposedPorts", "Volumes")
_HEALTH_TIMES = {"Interval": "interval", "Timeout": "timeout", "StartPeriod": "start-period"}


async def commit(call: Call) -> web.Response:
    """Commit a container. The image is created on the container's node."""
    container = accessible_container(await find(call.client, call.text("container")))
    requested = as_object(await call.body(), "body")
    name = tagged(call.text("repo"), call.text("tag")) if call.text("repo") else ""
    request = Commit(
        **container.reference(),
        name=name,
        author=call.text("author"),
        comment=call.text("comment"),
        pause=call.flag("pause", True),
        instructions=await config_instructions(call.client, container, requested, call.texts("changes")),
    )
    image_id = await node_client.ask(call.client, request, node=container.node)
    id = f"sha256:{image_id['id']}"
    publish_image_event(call, "create", id)
    named = {"comment": call.text("comment"), "imageID": id, "imageRef": familiar(name)}
    publish_container_event(call, container, "commit", **named)
    return json_response({"Id": id}, 201)


async def config_instructions(
    client: Client, container: view.Container, requested: Json, changes: Sequence[str]
) -> tuple[str, ...]:
    """Return the Dockerfile instructions for a committed image: the container's configuration, overridden by the
    fields in `requested`, and then the user's `changes`."""
    image = await image_of(client, container)
    image_config, shown = image.get("Config") or {}, view.inspect(container, {}, image)["Config"]
    config = {
        **host_config.config(container.spec.container, image_config, ""),
        **{name: shown.get(name) for name in _SETS},
    }
    lines = [line for text in changes for line in text.splitlines() if line.strip()]
    return (*instructions(_merged(config, requested), image_config), *lines)


def _merged(config: Json, requested: Json) -> Json:
    """Return the container's configuration, overridden by the fields that the client sent."""
    found = {**config, **{name: value for name, value in requested.items() if value}}
    found["Env"] = [*as_texts(config.get("Env"), "Env"), *as_texts(requested.get("Env"), "Env")]
    for name in ("Labels", *_SETS):
        found[name] = {**as_object(config.get(name), name), **as_object(requested.get(name), name)}
    return found


def instructions(config: Json, image: Json) -> Sequence[str]:
    """Return the Dockerfile instructions that turn the configuration `image` into `config`."""
    lines: list[str] = []
    for name, keyword in (("Entrypoint", "ENTRYPOINT"), ("Cmd", "CMD")):
        if (config.get(name) or []) != (image.get(name) or []) or (lines and name == "Cmd"):
            lines.append(f"{keyword} {json.dumps(list(as_texts(config.get(name), name)))}")
    known = set(as_texts(image.get("Env"), "Env"))
    pairs = [each.partition("=") for each in as_texts(config.get("Env"), "Env") if each not in known]
    lines += [f"ENV {name}={_quoted(value)}" for name, equals, value in pairs if equals]
    labels = image.get("Labels") or {}
    lines += [
        f"LABEL {_quoted(name)}={_quoted(value)}"
        for name, value in as_labels(config.get("Labels"), "Labels").items()
        if labels.get(name) != value
    ]
    for name, keyword in (("User", "USER"), ("WorkingDir", "WORKDIR"), ("StopSignal", "STOPSIGNAL")):
        if config.get(name) and config.get(name) != image.get(name):
            lines.append(f"{keyword} {config[name]}")
    ports, volumes = (sorted({*(config.get(name) or ())} - {*(image.get(name) or ())}) for name in _SETS)
    lines += [f"EXPOSE {_quoted(port)}" for port in ports]
    lines += [f"VOLUME {json.dumps(volumes)}"] if volumes else []
    if config.get("Healthcheck") != image.get("Healthcheck"):
        lines += _health(as_object(config.get("Healthcheck"), "Healthcheck"))
    return lines


def _health(check: Json) -> Sequence[str]:
    kind, *arguments = as_texts(check.get("Test"), "Healthcheck.Test") or ("",)
    if not arguments:
        return ["HEALTHCHECK NONE"] if kind == "NONE" else []
    flags = [f"--{flag}={as_int(check[key], key)}ns" for key, flag in _HEALTH_TIMES.items() if check.get(key)]
    flags += [f"--retries={as_int(check['Retries'], 'Retries')}"] if check.get("Retries") else []
    command = ["/bin/sh", "-c", *arguments] if kind == "CMD-SHELL" else arguments
    return [" ".join(("HEALTHCHECK", *flags, "CMD", json.dumps(command)))]


def _quoted(text: str) -> str:
    """Quote text so that a Dockerfile takes it literally. Raises Invalid if that is impossible."""
    if "\n" in text:
        raise Invalid(f"the image configuration cannot contain {text!r}: line breaks are not allowed")
    for mark in ("\\", '"', "$"):
        text = text.replace(mark, f"\\{mark}")
    return f'"{text}"'


ROUTES = (Route("POST", "/commit", commit),)
