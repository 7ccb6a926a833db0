"""Agents that register with a leader and learn their peers."""

import base64
from dataclasses import replace

from pyswarm.api import AssignmentsRequest, SessionRequest, UpdateStatusRequest
from pyswarm.objects import Assignments, EncryptionPolicy, EncryptionState, Node, NodeDescription, PathReport
from pyswarm.specs import NodeSpec
from pyswarm.transport import wire
from tests.unit.leader import node, peer

KEY = "A" * 43 + "="
HOME, ROUTER, SERVER, OTHER_SERVER = "192.168.1.10", "198.51.100.7", "203.0.113.1", "203.0.113.2"
NODES = [Node(id="m", role="manager", spec=NodeSpec(role="manager")), node("a"), node("b")]


def key_of(name):
    return base64.b64encode(name.encode().ljust(32)).decode()


def settled(mode):
    return EncryptionPolicy(prepare=mode, send=mode, require=mode)


async def set_mode(leader, mode, *, at_once=True):
    cluster = leader.controller.state.view.cluster
    state = EncryptionState(policy=settled(mode)) if at_once else cluster.encryption
    await leader.put(
        replace(cluster, spec=replace(cluster.spec, data_path_encryption=mode), encryption=state)
    )


class Agent:
    """One registration with the real dispatcher."""

    def __init__(self, leader, name):
        self.leader, self.name = leader, name

    async def register(self, local, source="", advertised="", more=(), *, key=None, boot_id=""):
        key = key_of(self.name) if key is None else key
        request = SessionRequest(
            description=NodeDescription(hostname=self.name, wireguard_key=key),
            data_path_addr=local,
            addr=advertised or local,
            local_addrs=(local, *more),
            boot_id=boot_id,
        )
        dispatcher = self.leader.dispatcher
        self.session = dispatcher.session(request, replace(peer(self.name), address=source or local))
        first = await anext(self.session)
        self.id, self.node = first.session_id, first.node
        self.stream = dispatcher.watch_assignments(AssignmentsRequest(session_id=self.id), peer(self.name))
        return self

    async def receive(self):
        return wire.from_bytes(Assignments, wire.to_bytes(await anext(self.stream)))

    async def report(self, *paths):
        report = PathReport(paths=paths, applied=self.leader.controller.state.view.encryption.serial)
        request = UpdateStatusRequest(session_id=self.id, paths=report)
        await self.leader.dispatcher.update_status(request, peer(self.name))
