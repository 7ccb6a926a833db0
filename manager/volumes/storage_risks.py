"""Finds the changes to a volume's settings that put other storage under its name."""

from __future__ import annotations

from collections.abc import Iterator

from manager.core.staged import Staged
from manager.core.state import View
from pyswarm.objects import Reason, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.rules.volumes.generations import has_data
from pyswarm.rules.volumes.volume_titles import describe_volume
from pyswarm.specs import VolumeSpec
from pyswarm.status.risks import RiskCode, new_risk


def find_hidden_data(staged: Staged) -> Iterator[Reason]:
    for before, after in staged.updated(Volume):
        if hiding := _find_hiding_setting(staged.view, before, after.spec):
            setting, place = hiding
            text = (
                f"{describe_volume(before)}: with the change to `{setting}`, new tasks may start without its data, "
                f"which stays {place}. Keep the setting as it was, or copy the data to its new place first"
            )
            yield new_risk(RiskCode.VOLUME_DATA_HIDDEN, text, volume=before.spec.name, setting=setting)


def _find_hiding_setting(view: View, volume: Volume, spec: VolumeSpec) -> tuple[str, str] | None:
    """Return the setting of `spec` that leads away from the volume's data, and where that data is."""
    if has_data(volume):
        place = f"on {view.hostname(volume.node_id)}"
        if _device_of(spec):
            return "driver_opts", place
        has_other_nodes = any(node.id != volume.node_id for node in view.nodes())
        return ("per_node", place) if spec.per_node and not volume.spec.per_node and has_other_nodes else None
    device = _device_of(volume.spec)
    if not device or not volume.uses or volume.spec.driver.options.get("type") == "tmpfs":
        return None
    # A share may have a new address for the same files, so only a node's directories are compared.
    is_other_directory = clean_path(bound_device(spec.driver)) != clean_path(bound_device(volume.spec.driver))
    return ("driver_opts", f"in {device}") if is_other_directory or not _device_of(spec) else None


def _device_of(spec: VolumeSpec) -> str:
    return spec.driver.options.get("device") or spec.driver.options.get("type", "")
