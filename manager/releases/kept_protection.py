"""Completes a deploy with the guards, replicas, backups and dumps that its files leave out."""

from dataclasses import replace

from manager.core.factory import ObjectFactory
from manager.core.state import View
from manager.data.volumes.kept_protection import keep_volume_protection
from manager.domains.routing.previews import read_routed_specs
from manager.releases import declared
from manager.stacks.previews import own_settings
from pyswarm.api import DeployRequest
from pyswarm.docker.labels import CONFIG_HASH_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Reason, Volume
from pyswarm.rules.databases.dump_setting import describe_kept_dumps, keep_dumps
from pyswarm.rules.domains.exposure import keep_in_deploy, keep_in_previews
from pyswarm.rules.domains.private_domains import describe_kept_guards, describe_kept_preview_guards
from pyswarm.rules.volumes.volume_groups import declared_followers
from pyswarm.specs import ServiceSpec, VolumeSpec


def complete(
    view: View, factory: ObjectFactory, request: DeployRequest
) -> tuple[DeployRequest, list[Reason]]:
    """Return the request with the protection that it does not end explicitly, and notices that say how to end it."""
    running, wanted = read_routed_specs(view), {spec.name: spec for spec in request.services}
    own = {name for name, spec in running.items() if name in wanted or stack_of(spec) == request.stack}
    removed = own - wanted.keys() if request.prune else set[str]()
    # Most stacks have no domain, and need no revision opened.
    from_git = request.release.trigger == "git"
    last_files = declared.read_last_files(view, factory, request.stack, from_git=from_git) if own else {}
    # A Compose project has no revisions, but its hash tells whether a service's definition is unchanged.
    unchanged = {
        name: wanted[name] for name in own & wanted.keys() if _has_same_hash(running[name], wanted[name])
    }
    services = keep_in_deploy(running, request.services, own, removed, {**last_files, **unchanged})
    notices = describe_kept_guards(running, request.services, services, removed)
    guarded, services = services, tuple(keep_dumps(_read_spec(view, spec.name), spec) for spec in services)
    for spec, completed in zip(guarded, services, strict=True):
        notices += describe_kept_dumps(spec, completed)

    previews = request.previews
    if previews and (live := own_settings(view, request.stack)):
        kept = keep_in_previews(live, previews)
        notices += describe_kept_preview_guards(previews, kept)
        previews = kept

    volumes, volume_notices = _complete_volumes(view, request)
    return replace(request, services=services, previews=previews, volumes=volumes), notices + volume_notices


def _read_spec(view: View, name: str) -> ServiceSpec | None:
    service = view.service_named(name)
    return service.spec if service and not service.pending_delete else None


def _has_same_hash(live: ServiceSpec, wanted: ServiceSpec) -> bool:
    old, new = (spec.labels.get(CONFIG_HASH_LABEL) for spec in (live, wanted))
    return old is not None and old == new


def _complete_volumes(view: View, request: DeployRequest) -> tuple[tuple[VolumeSpec, ...], list[Reason]]:
    followers = {v.spec.name: v.spec.copies for v in declared_followers(request.volumes, request.services)}
    specs: list[VolumeSpec] = []
    notices: list[Reason] = []
    for wanted in request.volumes:
        spec, volume = wanted, view.by_name(Volume, wanted.name)
        if volume and stack_of(volume) == stack_of(wanted):  # a deploy changes no other volume
            copies = followers.get(wanted.name, 0)
            spec, kept = keep_volume_protection(volume, wanted, view.settings, group_copies=copies)
            notices += kept
        specs.append(replace(spec, ended=()))
    return tuple(specs), notices
