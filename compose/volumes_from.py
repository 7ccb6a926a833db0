"""Finds the services whose anonymous volumes `volumes_from` shares in a Compose-style stack. Does no I/O."""

from collections.abc import Mapping
from dataclasses import replace

from compose import model
from pyswarm.identity.stack_names import member_name
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.specs import VolumeSource


def can_share(owner: model.Service, sharer: model.Service) -> bool:
    """Return whether the owner has a first replica that keeps its volumes, and the sharer can follow it to its node."""
    extra = owner.pyswarm or model.Pyswarm()
    keeps = (
        _mode(owner) == "replicated" and extra.schedule is None and extra.keep_anonymous_volumes is not False
    )
    return keeps and _mode(sharer).startswith("replicated")


def _mode(service: model.Service) -> str:
    return (service.deploy or model.Deploy()).mode or "replicated"


def volume_sources(stack: str, services: Mapping[str, model.Service]) -> dict[str, tuple[VolumeSource, ...]]:
    """Return each service's `ContainerSpec.volume_sources`. Both mappings are by full name."""
    resolved: dict[str, tuple[VolumeSource, ...]] = {}

    def resolve(name: str) -> tuple[VolumeSource, ...]:
        if name in resolved:
            return resolved[name]
        resolved[name], service, sources = (), services[name], dict[str, VolumeSource]()
        own = {
            clean_path(mount.target)
            for mount in service.volumes
            if mount.type == "volume" and not mount.source
        }
        for key, _, access in (entry.partition(":") for entry in service.volumes_from):
            owner = member_name(stack, key)
            if key == "container" or owner not in services or not can_share(services[owner], service):
                continue
            for source in (*resolve(owner), VolumeSource(service=owner)):
                sources[source.service] = replace(
                    source,
                    read_only=source.read_only or access == "ro",
                    except_paths=tuple(sorted(own.union(source.except_paths))),
                )
        resolved[name] = tuple(sources.values())
        return resolved[name]

    return {name: resolve(name) for name in sorted(services)}
