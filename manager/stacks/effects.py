"""Describes what a change does to stacks: their previews, history, variables, networks, secrets and configs."""

from collections.abc import Iterator

from manager.core.effects import Draft, list_quoted, quote_name
from manager.core.sealed import inputs_of, read_inputs
from manager.core.staged import Staged, list_removed_previews, list_removed_services
from pyswarm.docker.human import count
from pyswarm.identity.mentions import mention_stack
from pyswarm.identity.stack_names import list_holders, stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import (
    Config,
    DefinitionFile,
    GitSource,
    Network,
    RestorePoint,
    Secret,
    Service,
    StackRevision,
    StackVariables,
)
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.backups.choice import find_last_removal
from pyswarm.status.phrases import phrase


def describe_previews(staged: Staged) -> Iterator[Draft]:
    for preview in list_removed_previews(staged):
        text = f"Preview `{preview.name}` of `{preview.of}`, with its services, volumes, variables and images"
        yield Draft("goes", mention_stack(preview.stack, text))
        if staged.view.stack(preview.of).repository and any(
            source.id == preview.stack for source in staged.deleted(GitSource)
        ):
            yield Draft("stays", "Its branch, whose next push makes a new preview")
    for stack in sorted(staged.removed_stacks):
        for kept in (copy for copy in staged.view.stack(stack).previews if copy.state == "active"):
            text = advised(t"The copy {kept.stack}. To remove it, run `pyswarm stack rm {kept.stack}`")
            yield Draft("stays", mention_stack(kept.stack, text))


def describe_removed_members(staged: Staged) -> Iterator[Draft]:
    networks = [
        after for before, after in staged.updated(Network) if after.pending_delete != before.pending_delete
    ]
    for member in (*networks, *staged.deleted(Secret), *staged.deleted(Config)):
        is_lost = not isinstance(member, Network) and staged.view.get(DefinitionFile, member.id) is None
        content = ", with its content" if is_lost else ""
        yield Draft("goes", phrase("{} {}{}", type(member).__name__, quote_name(member), content))


def describe_history(staged: Staged) -> Iterator[Draft]:
    for stack, revisions in group_by(staged.deleted(StackRevision), lambda revision: revision.stack).items():
        if not staged.view.revisions(stack):  # otherwise a new revision has only pushed out the oldest
            text = (
                f"The history of `{stack}`: {count(len(revisions), 'revision')}, and any Compose files in it"
            )
            yield Draft("goes", mention_stack(stack, text))
    for stack in sorted({point.stack for _, point in staged.changed(RestorePoint) if point}):
        removal = find_last_removal(staged.view.stack(stack).restore_points, staged.view.revisions(stack))
        if removal and removal.revision:
            text = advised(
                t"A restore point for seven days. To undo the removal, run `pyswarm stack restore {stack}`"
            )
            yield Draft("stays", mention_stack(stack, text))
    for before, source in staged.updated(GitSource):
        if source.paused and not before.paused:
            yield Draft(
                "pauses", mention_stack(source.id, f"The deploys of `{source.id}` from its repository")
            )


def describe_leftovers(staged: Staged) -> Iterator[Draft]:
    """Name what outlasts a stack's last service, except for its volumes."""
    previews = {preview.stack for preview in list_removed_previews(staged)}
    touched = {*map(stack_of, list_removed_services(staged)), *staged.removed_stacks} - previews - {""}
    for stack in map(staged.view.stack, sorted(touched)):
        if not all(service.pending_delete for service in stack.members(Service)):
            continue
        if stack.revisions:
            text = f"Stack `{stack.name}` without services, with its history and Compose files, until you remove it"
            yield Draft("stays", mention_stack(stack.name, text))
        networks = [network for network in stack.members(Network) if not network.pending_delete]
        for member in (*networks, *stack.members(Secret), *stack.members(Config)):
            yield Draft("stays", phrase("{} {}", type(member).__name__, quote_name(member)))
        yield from _describe_kept_inputs(staged, stack.name)


def _describe_kept_inputs(staged: Staged, stack: str) -> Iterator[Draft]:
    records = {name: staged.view.stack(name).variables for name in list_holders(stack).values()}
    for part, name in list_holders(stack).items():
        if variables := inputs_of(staged.view, staged.factory, name).variables:
            title = "The variables" if name == stack else f"The {part}' variables"
            listed = list_quoted(f"`{variable}`" for variable in variables)
            yield Draft("stays", mention_stack(stack, f"{title} {listed}"))
    if any(record and record.age_key for record in records.values()):
        yield Draft("stays", mention_stack(stack, "The key of its SOPS files"))


def describe_variables(staged: Staged) -> Iterator[Draft]:
    written = (
        before or after for kind in (StackVariables, GitSource) for before, after in staged.changed(kind)
    )
    for stack in sorted({record.id for record in written if record}):
        old = read_inputs(
            staged.factory, staged.before(GitSource, stack), staged.before(StackVariables, stack)
        )
        removed = old.variables.keys() - inputs_of(staged.view, staged.factory, stack).variables.keys()
        for variable in sorted(removed):
            yield Draft("goes", mention_stack(stack, f"Variable `{variable}`, with its stored value"))
        if removed and not all(
            service.pending_delete for service in staged.view.stack(stack).members(Service)
        ):
            yield Draft("stays", "The value in the running services, until the next deploy")
