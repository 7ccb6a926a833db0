"""Decides which image builds a stack's operator (a user with the operator role for that stack) may run, and redirects
these builds to a sandbox (`node_agent.sandbox`). Does no I/O.

The sandbox confines everything that a build reads and runs. What mainly remains to be checked here is the name of the
resulting image: images are shared by all stacks, so a build could replace another stack's image."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from manager.auth import reserved_hosts
from manager.auth.rbac import Access, is_privileged
from manager.state import View
from pyswarm.api import NodeCommand, node_commands
from pyswarm.api.node_commands import BuildImage, BuildInSandbox
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.images.references import parse
from pyswarm.stack_names import member_name, stack_of


def sandboxed(access: Access, view: View, command: NodeCommand, arguments: Mapping[str, Any]) -> NodeCommand:
    """Authorize a stack operator's image build, and return the command changed so that it runs in a sandbox.

    Raises PermissionDenied if the user may not run this build, and Invalid if the build context is not sent as an
    archive."""
    if not access.stacks("operator"):
        raise PermissionDenied(
            f"{access.name} may not build images: this requires the admin role, or the operator role for a named stack"
        )
    if arguments.get("mirror"):  # the client then sends an archive
        raise Invalid(
            "a build by a stack operator runs in a sandbox, and needs its build context sent as an archive"
        )
    request = node_commands.read(BuildImage, command.args)
    for tag in request.tags:
        _authorize_tag(access, view, str(tag))
    if names := privileged_options(request):
        raise PermissionDenied(
            f"{access.name} may not build with {', '.join(names)}: this requires the admin role"
        )
    confined = {**json.loads(request.arguments()), "owner": access.user_id}
    return replace(command, verb=BuildInSandbox.verb, args=json.dumps(confined))


def privileged_options(request: BuildImage) -> list[str]:
    """Return the build's options that only an administrator may use."""
    options = {
        "privileged": request.privileged,
        "ssh": request.ssh,
        "limits": request.limits,
        "network": request.network not in ("", "default", "none"),
    }
    return [name for name, requested in options.items() if requested]


def _authorize_tag(access: Access, view: View, tag: str) -> None:
    stacks, name = access.stacks("operator"), _local_name(tag)
    stack_names = {*stacks, *(stack_of(service) for service in view.services())} - {""}
    owners = [stack for stack in stack_names if name.startswith((f"{stack}-", member_name(stack, "")))]
    if max(owners, key=len, default="") not in stacks:  # shop-admin-web belongs to shop-admin, not to shop
        raise PermissionDenied(
            f"{access.name} may not build {tag}: name it {stacks[0]}-NAME (with no registry, and not beginning "
            "with another stack's name), or remove `image` from the service to get the default name"
        )
    for service in view.services():
        task = service.spec.task
        if name in map(_local_name, task.container.images) and (
            stack_of(service) not in stacks
            or is_privileged(view, task)
            or reserved_hosts.served_by(view, service)
        ):
            raise PermissionDenied(
                f"{access.name} may not build {tag}: a privileged service or a service of another stack uses "
                "that image; choose another image name"
            )


def _local_name(image: str) -> str:
    """Return the bare name of a local image: "web" for "web:1.0". Returns "" if the reference is invalid, or has a
    namespace or a registry other than `localhost`."""
    try:
        domain, _, path = parse(image).made_name.partition("/")
    except Invalid:
        return ""
    return path.rpartition(":")[0] if domain == "localhost" and "/" not in path else ""
