"""Stores, in one file per task, the parts of a task's network state that cannot be read back from the kernel."""

import contextlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from node_agent.network.container_files import write
from pyswarm.specs import PortConfig


@dataclass(slots=True)
class AttachedTask:
    local_address: str = ""
    ports: tuple[PortConfig, ...] = ()
    address: str = ""
    """The task's IP address to which its host-mode ports are forwarded."""
    places: tuple[str, ...] = ()
    """The task's network ids in the order of its interfaces (eth0, eth1, ...), if that differs from the order
    of its attachments.
    """


class AttachedTasks:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._tasks: dict[str, AttachedTask] = {}

    @property
    def tasks(self) -> Mapping[str, AttachedTask]:
        """The recorded network state of each task on this node, by task id."""
        return self._tasks

    def load(self) -> None:
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        for path in sorted(self._directory.glob("*.json")):
            with contextlib.suppress(ValueError, TypeError, KeyError):
                self._tasks[path.stem] = _load(path.read_text())

    def save(self, task_id: str, attached: AttachedTask) -> None:
        self._tasks[task_id] = attached
        text = json.dumps(
            {
                "local_address": attached.local_address,
                "address": attached.address,
                "places": attached.places,
                "ports": [
                    [p.target_port, p.published_port, p.protocol, p.name, p.host_ip, p.app_protocol]
                    for p in attached.ports
                ],
            }
        )
        path = self._directory / f"{task_id}.json"
        write(path.with_suffix(".new"), text)
        path.with_suffix(".new").replace(path)

    def forget(self, task_id: str) -> None:
        if self._tasks.pop(task_id, None) is not None:
            (self._directory / f"{task_id}.json").unlink(missing_ok=True)

    def remove(self) -> None:
        """Remove the directory of task records, including files that a previous agent left in it."""
        for path in sorted(self._directory.glob("*")):
            path.unlink()
        with contextlib.suppress(FileNotFoundError):
            self._directory.rmdir()


def _load(text: str) -> AttachedTask:
    data = json.loads(text)
    return AttachedTask(
        local_address=str(data["local_address"]),
        address=str(data["address"]),
        places=tuple(data.get("places") or ()),
        ports=tuple(
            PortConfig(
                target_port=target,
                published_port=published,
                protocol=protocol,
                publish_mode="host",
                name=name,
                host_ip=host_ip,
                app_protocol=app_protocol,
            )
            for target, published, protocol, name, host_ip, app_protocol in data["ports"]
        ),
    )
