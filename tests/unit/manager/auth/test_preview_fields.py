"""Each field that a preview's specs can hold is either kept or dropped on purpose."""

from typing import get_args, get_type_hints

from pyswarm import specs
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.rules.stacks.preview_fields import KEPT, keep_listed

DROPPED = {
    specs.ServiceSpec: "cron autoscale auto_update canary dump dump_app_only ended",
    specs.EndpointSpec: "ports",
    specs.Route: "certificate key take_from allows_nobody wider_prefix",
    specs.ContainerSpec: "device_requests mac_address cloud_metadata",
    specs.ResourceRequirements: "reservations memory_low cpu_shares cpu_rt_period cpu_rt_runtime blkio_weight "
    "blkio_weight_device",
    specs.Resources: "generic",
    specs.NetworkAttachmentSpec: "addresses mac_address link_local",
    specs.NetworkSpec: "ipam",
    specs.VolumeSpec: "copies every before after failover backup ended",
}


def test_every_field_is_classified():
    pending = [specs.ServiceSpec, specs.VolumeSpec, specs.NetworkSpec, specs.SecretSpec, specs.ConfigSpec]
    while pending:
        hint = pending.pop()
        pending += get_args(hint)
        if Message in getattr(hint, "__mro__", ()):
            kept, dropped = KEPT[hint].split(), DROPPED.get(hint, "").split()
            assert sorted(kept + dropped) == sorted(field.name for field in own_fields(hint)), hint
            hints = get_type_hints(hint)
            pending += (hints[name] for name in kept)


def test_an_unclassified_field_is_dropped_at_any_depth(monkeypatch):
    monkeypatch.setitem(KEPT, specs.Mount, "target")
    spec = specs.with_container(
        specs.ServiceSpec(), mounts=(specs.Mount(target="/a", source="b", unknown=b"c"),)
    )
    assert keep_listed(spec).task.container.mounts == (specs.Mount(target="/a"),)
