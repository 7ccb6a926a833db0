"""Answers the tasks' DNS queries while the node has no agent: `python -m node_agent.dns_stand_in DESCRIPTOR`.

`node_agent.network.dns_handover` starts it, with a `Handover` in the file DESCRIPTOR. The names come from the network
tables and tasks that the agent saved for its successor.
"""

import asyncio
import os
import sys
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.network import dns, dns_handover, namespaces
from node_agent.network.container_files import ContainerFiles
from node_agent.network.dns_handover import Handover
from node_agent.network.plan import service_names
from node_agent.task.records import Records
from pyswarm.host import json_records
from pyswarm.plumbing.concurrency import readable, within

_POLL = 0.1
"""Seconds between checks of `_is_needed`."""


async def serve(handover: Handover) -> None:
    """Answer queries until the next agent takes the sockets, or they are no longer needed."""
    paths = Paths(state=Path(handover.state), run=Path(handover.run))
    records = Records(paths)
    saved = records.load_assignment()
    zones = {table.network.id: service_names.zone(table) for table in saved.networks} if saved else {}
    server = dns.DnsServer(zones, ContainerFiles(paths, Path(handover.resolv_conf)).host_nameservers)
    for client in handover.clients:
        server.serve(client.open(paths))
    server.reserve_names(record.task for record in records.load().values())
    _report_ready()
    with dns_handover.inherited_socket(handover.listener) as listener:
        while _is_needed(paths, handover):
            if await within(_POLL, readable(listener.fileno())):
                dns_handover.send_sockets(listener, server.clients())
                break
    await server.close()


def _report_ready() -> None:
    """End the standard output, for which a stopping agent waits."""
    with Path(os.devnull).open("wb") as null:
        os.dup2(null.fileno(), sys.stdout.fileno())


def _is_needed(paths: Paths, handover: Handover) -> bool:
    return any(namespaces.is_mounted(paths.netns(client.task_id)) for client in handover.clients)


def main() -> None:
    with os.fdopen(int(sys.argv[1]), "rb") as file:
        handover = json_records.parse(file.read(), Handover)
    asyncio.run(serve(handover))


if __name__ == "__main__":
    main()
