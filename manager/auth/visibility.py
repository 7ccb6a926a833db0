"""Removes what shared objects and nodes' replies say about other stacks, for users without a cluster-wide role.

`Access.sees` selects whole objects. But all users see the nodes and the cluster, and several stacks see a lent volume.
What a node reports is rebuilt from lists of fields, so a new field is hidden until it is listed here. Does no I/O."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from manager.auth import images
from manager.auth.rbac import Access
from manager.auth.readers import Reader
from manager.core.state import View
from pyswarm.api import EventMessage, InfoResponse, ListResponse, NodeCommand, NodeReply, ObjectBox
from pyswarm.api.node_commands import (
    DiskUse,
    ListImages,
    ListVolumes,
    Sizes,
    StatsOfTasks,
    Struct,
    VolumeCopies,
)
from pyswarm.errors import Conflict, PyswarmError, reworded
from pyswarm.identity.stack_names import member_name
from pyswarm.objects import Cluster, Finding, Node, NodeDescription, NodeDrain, Service, Task, Volume
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.objects.nodes import RECORDS_CHECK
from pyswarm.rules.nodes import disks
from pyswarm.status.phrases import HIDDEN

_DESCRIPTION_FIELDS = (
    *("hostname", "platform", "resources", "engine_version", "engine_labels", "plugins", "kernel", "os_name"),
    *("root_ca", "store_roots", "certificate_issuer", "wireguard_key", "subnets", "mtu"),
    *("cgroup", "missing_controllers", "devices", "volume_filesystem", "volume_reflinks"),
    "docker_socket",
)
_TOTALS = ("total", "active", "size", "reclaimable")
_VOLUME_KEYS = ("Name", "Driver", "Mountpoint", "CreatedAt", "Labels", "Options", "Scope", "Anonymous")
_COPY_KEYS = ("Name", "Size", "WrittenAt", "CopiedAt", "Open")


def filter_response[T](access: Access, view: View, response: T) -> T:
    """Return a response of the Control service as the user may see it."""
    if access.may("viewer"):
        return response
    return Reader(view, access.sees).render(_Filter(access, view).message(response))


def filter_error(access: Access, view: View, error: PyswarmError) -> PyswarmError:
    """Return an error of the Control service as the user may see it."""
    return error if access.may("viewer") else Reader(view, access.sees).render_error(error)


def filter_reply(access: Access, view: View, verb: str, reply: NodeReply) -> NodeReply:
    """Return the result of a node command as the user may see it. `verb` must be a key of `RESULT_FILTERS`."""
    if access.may("viewer"):
        return reply
    return replace(
        reply, text=json.dumps(RESULT_FILTERS[verb](_Filter(access, view), json.loads(reply.text)))
    )


def filter_volume_error(access: Access, view: View, command: NodeCommand, reply: NodeReply) -> NodeReply:
    """Return a node's refusal to work on a volume as the user may see it. A node names the volume's users."""
    if access.may("viewer") or not isinstance(error := reply.error(), Conflict):
        return reply
    name = json.loads(command.args).get("name")
    users = (
        task
        for task in view.tasks_of_node(command.node)
        if any(mount.source == name for mount in mounts_of(task))
    )
    if all(map(access.sees, users)):
        return reply
    return NodeReply.of_error(reworded(error, f"volume {name} is in use by {HIDDEN}"))


@dataclass
class _Filter:
    access: Access
    view: View

    def message[T](self, message: T) -> T:
        match message:
            case Node():
                description = self._description(message.description)
                drain = message.drain and self._drain(message.drain)
                return replace(message, description=description, removed_volumes=(), drain=drain)
            case Cluster():
                services = tuple(id for id in message.unrestored_services if self._sees(Service, id))
                return replace(message, unrestored_services=services)
            case Volume():
                return replace(
                    message,
                    uses=tuple(use for use in message.uses if self.access.may("viewer", use.stack)),
                    memberships=tuple(m for m in message.memberships if self.access.may("viewer", m.stack)),
                )
            case ObjectBox():
                node, cluster, volume = map(self.message, (message.node, message.cluster, message.volume))
                return replace(message, node=node, cluster=cluster, volume=volume)
            case ListResponse():
                nodes, volumes = map(self.message, message.nodes), map(self.message, message.volumes)
                return replace(message, nodes=tuple(nodes), volumes=tuple(volumes))
            case EventMessage():
                box, found = self.message(message.object), self.message(message.found)
                return replace(message, object=box, found=found, past=tuple(map(self.message, message.past)))
            case InfoResponse():
                return replace(message, cluster=self.message(message.cluster))
            case _:
                return message

    def _description(self, full: NodeDescription) -> NodeDescription:
        return NodeDescription(
            **{name: getattr(full, name) for name in _DESCRIPTION_FIELDS},
            volumes=tuple(filter(self._sees_volume, full.volumes)),
            findings=tuple(filter(None, map(self._finding, full.findings))),
        )

    def _drain(self, full: NodeDrain) -> NodeDrain:
        replicas = (replica for replica in full.replicas if self._sees(Service, replica.service_id))
        return replace(full, replicas=tuple(replicas))

    def _finding(self, finding: Finding) -> Finding | None:
        if finding.shortage is None:
            return None if finding.check == RECORDS_CHECK else finding
        services = tuple(name for name in finding.shortage.services if self._sees_service(name))
        return disks.finding_of(replace(finding.shortage, services=services)) if services else None

    def disk_use(self, result: Mapping[str, Struct]) -> Struct:
        shown = {kind: _only(_TOTALS, usage) for kind, usage in result.items()}
        shown["volumes"]["sizes"] = {
            name: size
            for name, size in result["volumes"].get("sizes", {}).items()
            if self._sees_volume(name) or name in self._mounted_volumes
        }
        return shown

    def by_task(self, values: Mapping[str, object]) -> Struct:
        return {id: value for id, value in values.items() if self._sees(Task, id)}

    def images(self, rows: Sequence[Struct]) -> list[Struct]:
        return [row for row in rows if images.sees(self.access, row)]

    def volumes(self, rows: Sequence[Struct]) -> list[Struct]:
        """A volume without a record is visible to users who can view a container that uses it."""
        shown: list[Struct] = []
        for row in rows:
            # Hidden tasks still count, or the volume would seem unused.
            tasks = [id if self._sees(Task, id) else "" for id in row["Tasks"]]
            record = self.view.by_name(Volume, row["Name"])
            if self.access.sees(record) if record is not None else any(tasks):
                shown.append(_only(_VOLUME_KEYS, row) | {"Tasks": tasks})
        return shown

    def copies(self, rows: Sequence[Struct]) -> list[Struct]:
        """The last writer's task may be gone, so its name also shows whose it was."""
        prefixes = tuple(member_name(stack, "") for stack in self.access.stacks("viewer"))

        def writer(row: Struct) -> dict[str, str]:
            name, id = row.get("Writer", ""), row.get("WriterId", "")
            visible = self._sees(Task, id) or name.startswith(prefixes)
            return (
                {"Writer": name, "WriterId": id} if visible else {"Writer": name and HIDDEN, "WriterId": ""}
            )

        return [_only(_COPY_KEYS, row) | writer(row) for row in rows]

    def _sees(self, kind: type[Service | Task], id: str) -> bool:
        return (obj := self.view.get(kind, id)) is not None and self.access.sees(obj)

    def _sees_service(self, name: str) -> bool:
        return (service := self.view.by_name(Service, name)) is not None and self.access.sees(service)

    def _sees_volume(self, name: str) -> bool:
        return (volume := self.view.by_name(Volume, name)) is not None and self.access.sees(volume)

    @cached_property
    def _mounted_volumes(self) -> set[str]:
        return {
            mount.source for task in self.view.tasks() if self.access.sees(task) for mount in mounts_of(task)
        }


def _only(keys: Sequence[str], row: Struct) -> dict[str, Any]:
    return {key: row[key] for key in keys if key in row}


RESULT_FILTERS: Mapping[str, Callable[[_Filter, Any], object]] = {  # `Any`: the command's JSON result
    DiskUse.verb: _Filter.disk_use,
    Sizes.verb: _Filter.by_task,
    StatsOfTasks.verb: _Filter.by_task,
    ListImages.verb: _Filter.images,
    ListVolumes.verb: _Filter.volumes,
    VolumeCopies.verb: _Filter.copies,
}
"""The node commands whose results can describe several stacks."""
