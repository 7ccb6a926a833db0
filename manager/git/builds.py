"""Confines the image builds of a git repository, so that its Dockerfiles cannot read the node's files. Does no I/O."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace

from manager.auth import authors
from manager.auth.rbac import is_privileged, stack_of
from manager.changes.factory import ObjectFactory
from manager.state import View
from pyswarm.api import GitInputs, NodeCommand
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, BuildSubject, read
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.images.references import parse
from pyswarm.objects import GitSource
from pyswarm.transport.wire import from_bytes


def confined(view: View, factory: ObjectFactory, command: NodeCommand) -> NodeCommand:
    """Rewrite an image build command to run in a sandbox, if the build is part of a deploy from git.

    Each stack has its own sandbox. Other builds are returned unchanged, and so are builds from a repository that was
    connected with --privileged, unless an operator has set one of its inputs.

    This handles only builds requested with administrator rights. `manager.auth.builds` sandboxes the builds of
    other users.
    """
    stack = read(BuildSubject, command.args).stack
    if not stack:
        return command
    source = view.get(GitSource, stack)
    if source is None:
        raise Conflict(f"stack {stack} was disconnected from its repository")
    request = read(BuildImage, command.args)
    if source.settings.privileged:
        inputs = from_bytes(GitInputs, factory.unseal(source.inputs)) if source.inputs else GitInputs()
        operators = authors.operators(view, stack, inputs)
        if not operators:
            return command
        if request.privileged or request.network not in ("", "default", "none"):
            raise PermissionDenied(
                "a build with access to its node requires the admin role. "
                + authors.explanation(stack, operators[0], inputs)
            )
    if request.mirror:  # the client then sends an archive
        raise Invalid(
            "a build from a git repository runs in a sandbox, and needs its build context sent as an archive"
        )
    for tag in request.tags:
        _refuse_privileged_image(view, stack, tag)
    sandbox = {"owner": f"git{hashlib.sha256(stack.encode()).hexdigest()[:24]}", "local_bases": True}
    return replace(command, verb=BuildInSandbox.verb, args=json.dumps(json.loads(command.args) | sandbox))


def _refuse_privileged_image(view: View, stack: str, tag: str) -> None:
    """Raise PermissionDenied if a privileged service of another stack uses the image `tag`.

    This stack's git repository must not overwrite such an image. At that service's next deploy, the repository's code
    would run with privileged access to a node.
    """
    name = _full_name(tag)
    for service in view.services():
        task = service.spec.task
        if stack_of(service) == stack or not is_privileged(view, task):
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
