"""Fills in a project's implicit values: the default network, resource names, build defaults and implied
dependencies."""

import re
from collections.abc import Mapping

from compose.errors import Position
from compose.short_syntax import lift
from compose.tree import Node, changed, mapping, sequence

_KINDS = ("networks", "volumes", "secrets", "configs")
_NAMESPACES = ("network_mode", "ipc", "pid", "uts", "cgroup")
_IMPLIED = {"condition": "service_started", "restart": True, "required": True}
_IMPLIED_VOLUMES = {"condition": "service_started", "required": True}


def project_name(text: str) -> str:
    """Normalize `text` to a project name: lowercase letters, digits, dashes and underscores, starting with a letter or
    digit."""
    return re.sub(r"[^a-z0-9_-]", "", text.lower()).lstrip("_-")


def named_only(root: Node, name: str, environment: Mapping[str, str]) -> Node:
    """Apply only those steps of `normalize` that also run for `compose config --no-normalize`.

    They set the project's name, fill in the variables that are taken from the environment, and copy `scale` to
    `deploy.replicas`.
    """
    root = changed(root, "services.*.environment", lambda node: _resolved(node, environment))
    root = changed(root, "services.*.depends_on.*", lambda node: _with_default(node, "required", True))
    root = changed(root, "services.*", _with_complete_deploy)
    for kind in _KINDS:
        root = changed(root, f"{kind}.*", lambda node: node.having({}))
    root = changed(root, "networks.*", lambda node: _with_default(node, "ipam", {}))
    return root.having({"name": Node(name, (root.get("name") or root).pos)})


def normalize(root: Node, name: str, environment: Mapping[str, str]) -> Node:
    """Return the project with all of Compose's implicit defaults made explicit."""
    networks = root.get("networks") or Node({}, root.pos)
    if "default" not in mapping(networks):
        networks = networks.having({"default": Node(None, root.pos)})
    root = named_only(root.having({"networks": networks}), name, environment)
    root = changed(root, "services.*", _service)
    root = changed(root, "services.*.build", lambda node: _build(node, environment))
    for kind in _KINDS:
        root = changed(root, kind, lambda node: _named(node, name))
    return root


def _with_default(node: Node, key: str, value: str | bool | dict[str, Node]) -> Node:
    """Return the mapping with `key` set to `value` if it is missing."""
    if not isinstance(node.value, dict) or key in node.value:
        return node
    return node.having({key: Node(value, node.pos)})


def _named(node: Node, project: str) -> Node:
    """Give each network, volume, secret or config a `name` unless the file sets one. The default is the entry's key for
    an external resource, and `<project>_<key>` for any other.
    """
    entries = dict(mapping(node))
    for key, child in entries.items():
        given, external = child.get("name"), child.get("external")
        if given is None or not given.value:
            outside = external is not None and external.value is True
            entries[key] = child.having({"name": Node(key if outside else f"{project}_{key}", child.pos)})
    return node.replaced(entries)


def _service(node: Node) -> Node:
    if not isinstance(node.value, dict):
        return node
    value = dict(node.value)
    mode = value.get("network_mode")
    if not mapping(value.get("networks")) and (mode is None or not mode.value) and "provider" not in value:
        value["networks"] = lift({"default": None}, node)
    policy = value.get("pull_policy")
    if policy is not None and policy.value == "if_not_present":
        value["pull_policy"] = policy.replaced("missing")
    depends = _dependencies(value)
    if depends is not None:
        value["depends_on"] = depends
    return node.replaced(value)


def _with_complete_deploy(service: Node) -> Node:
    """Complete the service's `deploy` with its default sections and the replica count from `scale`."""
    deploy, scale = service.get("deploy"), service.get("scale")
    if deploy is None:
        return service
    if deploy.value is None:
        return service.without("deploy")
    missing = {key: Node({}, deploy.pos) for key in ("resources", "placement") if deploy.get(key) is None}
    if scale is not None and deploy.get("replicas") is None:
        missing["replicas"] = scale
    return service.having({"deploy": deploy.having(missing)})


def default_contexts(root: Node, directory: str) -> Node:
    """Set the project's directory as the context of builds that specify none."""

    def placed(build: Node) -> Node:
        if not isinstance(build.value, dict) or "context" in build.value:
            return build
        return build.replaced({"context": Node(directory, build.pos), **build.value})

    return changed(root, "services.*.build", placed)


def _resolved(node: Node, environment: Mapping[str, str]) -> Node:
    """Fill in the variables that are listed without a value, taking their values from `environment` if they
    are set there.
    """
    bare = {name: child for name, child in mapping(node).items() if child.value is None}
    return node.having({name: child.replaced(environment.get(name)) for name, child in bare.items()})


def _build(node: Node, environment: Mapping[str, str]) -> Node:
    value = dict(mapping(node))
    if "dockerfile" not in value and "dockerfile_inline" not in value:
        value["dockerfile"] = Node("Dockerfile", node.pos)
    if "args" in value:
        resolved = _resolved(value["args"], environment)
        known = {name: child for name, child in mapping(resolved).items() if child.value is not None}
        value["args"] = resolved.replaced(known)
    return node.replaced(value)


def implied_dependencies(service: Mapping[str, Node]) -> dict[str, tuple[str, Position]]:
    """Return the services that a service depends on through links, shared namespaces or `volumes_from`, each with the
    attribute that implies it."""
    found: dict[str, tuple[str, Position]] = {}
    for link in sequence(service.get("links")):
        found.setdefault(link.text().split(":")[0], ("links", link.pos))
    for key in _NAMESPACES:
        node = service.get(key)
        if node is not None and node.text().startswith("service:"):
            found.setdefault(node.text().removeprefix("service:"), (key, node.pos))
    for source in sequence(service.get("volumes_from")):
        if not source.text().startswith("container:"):
            found.setdefault(source.text().split(":")[0], ("volumes_from", source.pos))
    return {name: attribute for name, attribute in found.items() if name}


def _dependencies(service: Mapping[str, Node]) -> Node | None:
    implied = implied_dependencies(service)
    declared = service.get("depends_on")
    if not implied and declared is None:
        return None
    entries = dict(mapping(declared))
    keys = dict(declared.keys or {}) if declared is not None else {}
    for name, (key, position) in implied.items():
        if name not in entries:
            settings = _IMPLIED_VOLUMES if key == "volumes_from" else _IMPLIED
            entries[name] = lift(settings, Node(None, position, None, "", key))
            keys[name] = position
    position = declared.pos if declared is not None else next(iter(implied.values()))[1]
    return Node(entries, position, keys)
