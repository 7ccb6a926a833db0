"""Decides which image builds a stack's operator (a user with the operator role for that stack) may run, and redirects
these builds to a sandbox (`node_agent.sandbox`). Does no I/O.

The sandbox confines everything that a build reads and runs. What mainly remains to be checked here is the name of the
resulting image: images are shared by all stacks, so a build could replace another stack's image."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from manager.auth import reserved_hosts
from manager.auth.rbac import Access, is_privileged
from manager.core.state import View
from pyswarm.api import NodeCommand, node_commands
from pyswarm.api.node_commands import BuildImage, BuildInSandbox
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.build_network import BuildNetwork
from pyswarm.images.stack_images import find_owner, local_name
from pyswarm.rules.stacks.previews import sandbox_of


def sandboxed(access: Access, view: View, command: NodeCommand, arguments: Mapping[str, Any]) -> NodeCommand:
    """Authorize a stack operator's image build, and return the command changed so that it runs in a sandbox.

    Raises PermissionDenied if the user may not run this build, and Invalid if the build context is not sent as an
    archive."""
    if not access.stacks("operator"):
        raise PermissionDenied(
            f"{access.name} may not build images: this requires the admin role, or the deployer role for a named stack"
        )
    if arguments.get("mirror"):  # the client then sends an archive
        raise Invalid(
            "a build by a stack operator runs in a sandbox, and needs its build context sent as an archive"
        )
    request, owner = node_commands.read(BuildImage, command.args), access.user_id
    if request.stack in access.stacks("operator"):  # a commit gets nothing of the user's other stacks
        access, owner = access.limited_to(request.stack), sandbox_of(f"{request.stack}/{owner}")
    for tag in request.tags:
        _authorize_tag(access, view, str(tag))
    if names := privileged_options(request):
        raise PermissionDenied(
            f"{access.name} may not build with {', '.join(names)}: this requires the admin role"
        )
    own = access.stacks("operator")
    others = (stack for stack in _list_stacks(view) if stack not in own and find_owner(f"{stack}-x", own))
    confined = {
        **json.loads(request.arguments()),
        "owner": owner,
        "own_stacks": list(own),
        "nested_stacks": sorted(others),
    }
    return replace(command, verb=BuildInSandbox.verb, args=json.dumps(confined))


def privileged_options(request: BuildImage) -> list[str]:
    """Return the build's options that only an administrator may use."""
    options = {
        "privileged": request.privileged,
        "ssh": request.ssh,
        "limits": request.limits,
        f"network: {request.network}": not BuildNetwork.parse(request.network).is_isolated,
    }
    return [name for name, requested in options.items() if requested]


def _list_stacks(view: View) -> set[str]:
    return {stack_of(service) for service in view.services()} - {""}


def _authorize_tag(access: Access, view: View, tag: str) -> None:
    stacks, name = access.stacks("operator"), local_name(tag)
    if find_owner(tag, {*stacks, *_list_stacks(view)}) not in stacks:
        raise PermissionDenied(
            f"{access.name} may not build {tag}: name it {stacks[0]}-NAME (with no registry, and not beginning "
            "with another stack's name), or remove `image` from the service to get the default name"
        )
    for service in view.services():
        task = service.spec.task
        if name in map(local_name, task.container.images) and (
            stack_of(service) not in stacks
            or is_privileged(view, task)
            or reserved_hosts.served_by(view, service)
        ):
            raise PermissionDenied(
                f"{access.name} may not build {tag}: a privileged service or a service of another stack uses "
                "that image; choose another image name"
            )
