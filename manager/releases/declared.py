"""A stack's services as its files declare them. See `pyswarm.rules.stacks.outside_changes`."""

from collections.abc import Iterable
from dataclasses import replace

from manager.core.factory import ObjectFactory
from manager.core.sealed import unpack
from manager.core.state import View
from manager.releases import contents
from pyswarm.api import RevisionContent
from pyswarm.rules.stacks.outside_changes import Specs, merged
from pyswarm.rules.stacks.revisions import current, files_revision, live_commit
from pyswarm.specs import ServiceSpec, with_replicas


def services(view: View, factory: ObjectFactory, stack: str) -> Specs:
    """Return the declared services, which differ from the running ones only by outside changes. Returns none if the
    stack was not deployed from files."""
    history = view.revisions(stack)
    live, revision = current(history), files_revision(history)
    if live is None or revision is None:
        return {}
    content = unpack(factory, revision.content)
    counts = {each.service: each.count for each in live.declared_replicas}
    declared = {spec.name: spec for spec in content.declared or content.services if spec.name in counts}
    for recorded in content.services if revision is live else ():
        # A failed update that rolled itself back is no outside change.
        if recorded.name in declared and (service := view.service_named(recorded.name)):
            running = contents.with_network_names(view, service.spec)
            declared[recorded.name] = merged(recorded, running, declared[recorded.name])
    return {
        name: replace(with_replicas(spec, counts[name]), stopped=False) for name, spec in declared.items()
    }


def read_last_files(view: View, factory: ObjectFactory, stack: str, *, from_git: bool) -> Specs:
    """Return the services as the last files declared them. `from_git` asks for the last deployed commit's, even if
    other files were deployed since."""
    history, source = view.revisions(stack), view.stack(stack).repository
    files = files_revision(history)
    commits = [revision for revision in history if revision.trigger == "git" and revision.applied_at]
    if from_git and commits and not (files and source and live_commit([files]) == source.commit):
        files = commits[-1]
    content = unpack(factory, files.content) if files else RevisionContent()
    return {spec.name: spec for spec in content.declared or content.services}


def without_kept_changes(
    content: RevisionContent, requested: Iterable[ServiceSpec], deployed: Iterable[ServiceSpec]
) -> tuple[ServiceSpec, ...]:
    """Return the `requested` services in their stored form. `content` is the result of the `deployed` ones."""
    stored, used = contents.specs_by_name(content), {spec.name: spec for spec in deployed}
    return tuple(
        merged(used[spec.name], spec, stored[spec.name])
        if spec.name in used and spec.name in stored
        else spec
        for spec in requested
    )
