"""Confines the image builds of git repositories and previews, so that their Dockerfiles cannot read the node's files.
Does no I/O."""

import json
from dataclasses import replace

from manager.auth import authors, reserved_hosts
from manager.auth.builds import privileged_options
from manager.auth.previews import refuse_if_removed
from manager.auth.rbac import is_privileged
from manager.core.factory import ObjectFactory
from manager.core.state import View
from pyswarm.api import GitInputs, NodeCommand
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, BuildSubject, read
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.build_network import BuildNetwork
from pyswarm.images.references import parse
from pyswarm.images.stack_images import find_owner
from pyswarm.objects import Preview
from pyswarm.rules.backups.image_rules import images_of
from pyswarm.rules.stacks.previews import image_prefix, sandbox_of
from pyswarm.transport.wire import from_bytes


def confined(view: View, factory: ObjectFactory, command: NodeCommand) -> NodeCommand:
    """Rewrite an image build command to run in a sandbox, if the build is for a preview or a deploy from git.

    Each stack has its own sandbox. Other builds are returned unchanged, and so are builds from a repository that was
    connected with --privileged, unless an operator has set one of its inputs.

    Except for previews, this handles only builds requested with administrator rights. `manager.auth.builds`
    sandboxes the builds of other users.
    """
    stack = read(BuildSubject, command.args).stack
    if not stack:
        return command
    if preview := view.stack(stack).preview:
        _check_preview_build(view, preview, read(BuildImage, command.args))
        # The cache and the images of other deploys may have been made with secrets.
        return _in_sandbox(command, sandbox_of(stack, is_preview=True), supplied_bases=True)
    source = view.stack(stack).repository
    if source is None:
        raise Conflict(f"stack {stack} was disconnected from its repository")
    request = read(BuildImage, command.args)
    if source.settings.privileged:
        inputs = from_bytes(GitInputs, factory.unseal(source.inputs)) if source.inputs else GitInputs()
        operators = authors.operators(view, stack, inputs)
        if not operators:
            return command
        if request.privileged or not BuildNetwork.parse(request.network).is_isolated:
            raise PermissionDenied(
                "a build with access to its node requires the admin role. "
                + authors.explanation(stack, operators[0], inputs)
            )
    for tag in request.tags:
        _refuse_foreign_tag(view, stack, tag)
    return _in_sandbox(command, sandbox_of(stack), supplied_bases=True)


def _in_sandbox(command: NodeCommand, owner: str, **bases: bool) -> NodeCommand:
    request = read(BuildImage, command.args)
    if request.mirror:  # the client then sends an archive
        raise Invalid("this build runs in a sandbox, and needs its build context sent as an archive")
    arguments = json.dumps({**json.loads(request.arguments()), "owner": owner, **bases})
    return replace(command, verb=BuildInSandbox.verb, args=read(BuildInSandbox, arguments).arguments())


def _check_preview_build(view: View, preview: Preview, request: BuildImage) -> None:
    refuse_if_removed(preview)
    if names := [f"`{name}`" if ":" in name else name for name in privileged_options(request)]:
        raise PermissionDenied(
            f"a preview cannot build with {', '.join(names)}: remove that in compose.preview.yml"
        )
    prefix = image_prefix(preview.stack)
    others = (service.spec for service in view.services() if stack_of(service) != preview.stack)
    taken = {_full_name(image) for spec in others for image in images_of(spec)}
    for tag in request.tags:
        if not _full_name(tag).startswith(f"localhost/{prefix}") or _full_name(tag) in taken:
            raise PermissionDenied(
                f"a preview cannot build {tag}: its images' names begin with {prefix}, and no other stack may use them"
            )


def _refuse_foreign_tag(view: View, stack: str, tag: str) -> None:
    """Raise PermissionDenied if a build of `tag` would have another stack run the repository's code at its next deploy.

    A stack that uses an image named after this one has chosen that, but must not give it access to a node."""
    remedy = "give the image another name, or connect the repository with --privileged"
    owner, name = find_owner(tag, {stack, *map(stack_of, view.services())}), _full_name(tag)
    if owner not in ("", stack):
        raise PermissionDenied(
            f"the repository may not build {tag}, which is named after another stack: {remedy}"
        )
    for service in view.services():
        task = service.spec.task
        if stack_of(service) == stack or name not in map(_full_name, task.container.images):
            continue
        if not owner or is_privileged(view, task) or reserved_hosts.served_by(view, service):
            raise PermissionDenied(
                f"the repository may not build {tag}, because a service outside its stack runs that image: {remedy}"
            )


def _full_name(image: str) -> str:
    """Return the image reference in a canonical form, so that different spellings of the same tag compare equal."""
    try:
        return parse(image).made_name
    except Invalid:
        return image
