"""Prepares objects for clients, mainly by removing confidential fields."""

import re
from dataclasses import replace

from pyswarm.api import (
    ObjectBox,
)
from pyswarm.objects import (
    Cluster,
    Node,
    Object,
    RootCA,
    RootRotation,
    Secret,
    Service,
    Task,
    kind_of,
)
from pyswarm.specs import ServiceSpec, with_replicas


def box(obj: Object) -> ObjectBox:
    """Remove an object's confidential fields, and wrap it in the envelope message that the API sends."""
    return ObjectBox(**{kind_of(obj): redacted(obj)})  # pyright: ignore[reportArgumentType] - keyed by kind


def has_password(url: str) -> bool:
    return re.search("://[^/]*:.*@", url) is not None


def redacted(obj: Object) -> Object:
    """Return the object without secret payloads, private keys, registry credentials or the cluster's user accounts."""
    match obj:
        case Secret():
            return replace(obj, spec=replace(obj.spec, data=b""))
        case Cluster():
            rotation = obj.root_ca.rotation
            new = RootRotation(cert=rotation.cert) if rotation is not None else None
            root = RootCA(cert=obj.root_ca.cert, rotation=new)
            spec = replace(obj.spec, ui_key=b"", sso=None)
            if spec.backup is not None and has_password(spec.backup.to):
                spec = replace(spec, backup=None)  # its URL has a password; an update without it keeps it
            public = replace(obj, spec=spec, root_ca=root, image_backups=())  # they name every stack's images
            return replace(
                public, image_verifications=(), unlock_key=b"", users=(), contexts=(), ui_link=None
            )
        case Service():
            spec, previous = without_auth(with_current_count(obj)), obj.previous_spec
            previous = without_auth(previous) if previous is not None else None
            same = spec is obj.spec and previous is obj.previous_spec
            return obj if same else replace(obj, spec=spec, previous_spec=previous)
        case Node() if obj.reboot:  # it lists the services of every stack
            return replace(obj, reboot=replace(obj.reboot, excused=(), awaited=()))
        case Task():
            return replace(obj, spec=replace(obj.spec, registry_auth="")) if obj.spec.registry_auth else obj
        case _:
            return obj


def with_current_count(service: Service) -> ServiceSpec:
    """Return the service's spec with the count that the autoscaler has chosen. `changes.scaling` relies on this."""
    return with_replicas(service.spec, service.replicas) if service.spec.autoscale else service.spec


def without_auth(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, registry_auth="")) if spec.task.registry_auth else spec
