"""Takes a node's addresses out of DNS before it leaves the cluster. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.api import Withdrawal
from pyswarm.objects import DnsAddress, DnsName
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.rules.domains.dns_status import withdrawal

LEASE = 120.0
"""Seconds after its last request at which a node that has not left returns to the records."""


def begin(tx: Transaction, node_id: str) -> None:
    for address in list(tx.view.all(DnsAddress)):
        if address.node_id == node_id and address.leaving_until < tx.now + LEASE * 0.75:
            tx.put(replace(address, leaving_until=tx.now + LEASE))


def progress(view: View, node_id: str, now: float) -> Withdrawal:
    if is_rehearsal(view.cluster):
        return Withdrawal()
    return withdrawal(node_id, view.all(DnsAddress), view.all(DnsName), now)
