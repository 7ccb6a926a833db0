"""Confines the image builds of a git repository, so that its Dockerfiles cannot read the node's files. Does no I/O."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace

from manager.control.auth import privileges
from manager.control.auth.rbac import stack_of
from manager.state import View
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, BuildSubject, read
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.images.references import parse
from pyswarm.objects import GitSource


def confined(view: View, command: NodeCommand) -> NodeCommand:
    """Return the node command that runs an image build requested with administrator rights. If the build is for a
    deploy from git, it is redirected to that stack's build sandbox, unless the repository was connected with
    --privileged. Any other build command is returned unchanged. Builds by non-administrators are sandboxed elsewhere
    (`manager.control.auth.builds`)."""
    stack = read(BuildSubject, command.args).stack
    if not stack:
        return command
    source = view.get(GitSource, stack)
    if source is None:
        raise Conflict(f"stack {stack} was disconnected from its repository")
    if source.settings.privileged:
        return command
    request = read(BuildImage, command.args)
    if request.mirror:  # the client then sends an archive
        raise Invalid(
            "a build from a git repository runs in a sandbox, and needs its build context sent as an archive"
        )
    for tag in request.tags:
        _refuse_privileged_image(view, stack, tag)
    sandbox = {"owner": f"git{hashlib.sha256(stack.encode()).hexdigest()[:24]}", "local_bases": True}
    return replace(command, verb=BuildInSandbox.verb, args=json.dumps(json.loads(command.args) | sandbox))


def _refuse_privileged_image(view: View, stack: str, tag: str) -> None:
    """Raise PermissionDenied if building the image `tag` from this stack's git repository would replace the image of a
    privileged service in another stack. After its next deploy, that service would run the repository's code with
    privileged access to a node."""
    name = _full_name(tag)
    for service in view.services():
        task = service.spec.task
        if stack_of(service) == stack or not privileges.of_task(task):
            continue
        images = (task.container.image, *(m.source for m in task.container.mounts if m.type == "image"))
        if name in map(_full_name, images):
            raise PermissionDenied(
                f"the repository may not build {tag}, because service {service.spec.name} runs that image with access "
                "to its node: give the image another name, or connect the repository with --privileged"
            )


def _full_name(image: str) -> str:
    """Return the image reference in a canonical form, so that different spellings of the same tag compare equal."""
    try:
        return parse(image).made_name
    except Invalid:
        return image
