"""Decides the spec and the stack of a volume that a service mounts, but that no user has created. Does no I/O."""

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.identity.stack_names import has_stack_label, is_member_name, stack_labels, stack_of
from pyswarm.objects import Service, Volume
from pyswarm.rules.stacks.previews import restricted_volume
from pyswarm.specs import Driver, Mount, ServiceSpec, VolumeSpec

_LOCAL = Driver(name="local")


def mounted_spec(view: View, mount: Mount, stack: str) -> VolumeSpec:
    """Return the spec of the volume that a mount creates, as a member of `stack` unless that is ""."""
    labels = {**stack_labels(stack), **mount.volume_labels} if stack else mount.volume_labels
    spec = VolumeSpec(name=mount.source, labels=labels, driver=mount.volume_driver or _LOCAL)
    return restricted_volume(spec) if view.stack(stack).preview else spec


def is_on_a_node(view: View, name: str) -> bool:
    """Return whether a node has the volume. Without a record, its data may be anyone's."""
    return any(name in node.description.volumes for node in view.nodes())


def create_missing(tx: Transaction, spec: ServiceSpec) -> None:
    """Create the volumes that a stack's service mounts under the stack's names, so that they are authorized with it."""
    stack = stack_of(spec)
    for mount in filter(_needs_record, spec.task.container.mounts):
        name = mount.source
        if tx.view.by_name(Volume, name) is not None:
            continue
        # The operator of one stack may take any free name in it, as with `volume create`. Her service would
        # otherwise get a volume that she may not use.
        is_free = not tx.operates("") or not is_on_a_node(tx.view, name)
        if is_free and is_only_for(tx.view, name, stack):
            tx.put(Volume(id=tx.view.new_id(), spec=mounted_spec(tx.view, mount, stack)))


def _needs_record(mount: Mount) -> bool:
    """Return whether the mount names one plain volume, and no stack for it.

    A record's driver options would override later changes to the mount's. The node expands a template."""
    is_plain = (mount.volume_driver or _LOCAL) in (_LOCAL, Driver()) and "{{" not in mount.source
    is_labelled = ANONYMOUS in mount.volume_labels or has_stack_label(mount.volume_labels)
    return mount.type == "volume" and is_plain and not is_labelled


def is_only_for(view: View, name: str, stack: str) -> bool:
    """Return whether the volume has one of the stack's names, and no other stack has a claim to it."""
    if not stack or not is_member_name(stack, name):
        return False
    if any(stack_of(service) != stack for service in view.services_with_volume(name)):
        return False
    # shop_admin_data belongs to shop_admin, if there is such a stack, and not to shop.
    longer = (name[:end] for end in range(len(stack) + 1, len(name)) if name[end] == "_")
    return not any(view.stack(other).members(Service) for other in longer)
