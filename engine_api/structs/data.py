"""JSON for volumes, secrets and configs."""

import base64
from collections.abc import Mapping, Sequence

from engine_api.structs.fields import (
    as_data,
    as_driver,
    as_labels,
    as_object,
    as_text,
    driver_json,
    go_struct,
    head,
    moment,
    read,
    refuse,
    strings,
    written,
)
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import (
    Config,
    Secret,
    Volume,
)
from pyswarm.operations.volumes.copies import Copy
from pyswarm.specs import (
    ConfigSpec,
    Driver,
    SecretSpec,
    VolumeSpec,
)

_COMMON_FIELDS = (("name", "Name"), ("labels", "Labels"))
"""The fields that every spec starts with."""


def volume(obj: Volume, mountpoint: str = "", copies: Sequence[Copy] = ()) -> Struct:
    """Convert a volume to the Engine API's format. `mountpoint` is its directory on each node that has it."""
    status: dict[str, object] = {"Node": obj.node_id} if obj.node_id else {}
    if generation := obj.generation:
        status["Generation"] = {"ID": generation.id, "Origin": generation.origin, "Parent": generation.parent}
    if obj.started_from:
        status["StartedFromCopyOf"] = moment(obj.started_from)
    if problem := obj.copy_trouble or obj.trouble:
        status["Trouble"] = problem
    if obj.backups.at:
        status["BackedUpAt"] = moment(obj.backups.at)
    if obj.backups.trouble:
        status["BackupTrouble"] = obj.backups.trouble
    if copies:
        status["Copies"] = [_copy(each) for each in copies]
    return go_struct(
        "volume.Volume",
        {
            "CreatedAt": moment(obj.meta.created_at),
            "Driver": obj.spec.driver.name or "local",
            "Labels": strings(obj.spec.labels) or None,
            "Mountpoint": mountpoint,
            "Name": obj.spec.name,
            "Options": strings(obj.spec.driver.options) or None,
            "Scope": "local",
        },
        {"Status": status or None},
    )


def _copy(copy: Copy) -> Mapping[str, object]:
    return {
        "Node": copy.node.description.hostname,
        "Size": copy.size,
        "LastWriter": copy.writer,
        "LastWrittenAt": moment(copy.written_at) if copy.written_at else "",
        "CopyOf": moment(copy.copied_at) if copy.copied_at else "",
    }


def volume_spec(body: object) -> VolumeSpec:
    """Parse the body of `POST /volumes/create`. Raises Invalid."""
    spec = as_object(body, "body")
    refuse(spec, "", {"ClusterVolumeSpec": "no node has a cluster storage plugin"})
    return VolumeSpec(
        **read(VolumeSpec, spec, _COMMON_FIELDS, ""),
        driver=Driver(
            name=as_text(spec.get("Driver"), "Driver") or "local",
            options=as_labels(spec.get("DriverOpts"), "DriverOpts"),
        ),
    )


def secret(obj: Secret) -> Struct:
    """Convert a secret to the Engine API's format, without its data."""
    spec = obj.spec
    shown = go_struct(
        "swarm.SecretSpec",
        written(spec, _COMMON_FIELDS),
        {"Driver": driver_json(spec.driver), "Templating": driver_json(spec.templating)},
    )
    return go_struct("swarm.Secret", {**head(obj.id, obj.meta), "Spec": shown})


def secret_spec(body: object) -> SecretSpec:
    """Parse the body of `POST /secrets/create`. Raises Invalid."""
    spec = as_object(body, "body")
    return SecretSpec(
        **read(SecretSpec, spec, _COMMON_FIELDS, ""),
        data=as_data(spec.get("Data"), "Data"),
        driver=as_driver(spec.get("Driver"), "Driver"),
        templating=as_driver(spec.get("Templating"), "Templating"),
    )


def config(obj: Config) -> Struct:
    """Convert a config to the Engine API's format, with its data in base64."""
    spec = obj.spec
    shown = go_struct(
        "swarm.ConfigSpec",
        written(spec, _COMMON_FIELDS),
        {"Data": base64.b64encode(spec.data).decode(), "Templating": driver_json(spec.templating)},
    )
    return go_struct("swarm.Config", {**head(obj.id, obj.meta), "Spec": shown})


def config_spec(body: object) -> ConfigSpec:
    """Parse the body of `POST /configs/create`. Raises Invalid."""
    spec = as_object(body, "body")
    return ConfigSpec(
        **read(ConfigSpec, spec, _COMMON_FIELDS, ""),
        data=as_data(spec.get("Data"), "Data"),
        templating=as_driver(spec.get("Templating"), "Templating"),
    )
