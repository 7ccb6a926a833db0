"""The ways that overlay networks take between the nodes, tried from all ends at once."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from pyswarm.api.node_commands import End, Passed, Probe
from pyswarm.errors import PyswarmError
from pyswarm.objects import Finding, Node, NodeState
from pyswarm.remote.node_client import ask

if TYPE_CHECKING:
    from pyswarm.client import Client

SECONDS = 4.0
"""For which the nodes ask each other."""
FAR = 0.1
"""Seconds there and back from which on people should know."""

Answers = Mapping[tuple[str, str], Passed]
"""(who asked, who was asked) -> what `node.probe` says of it."""


async def tried(client: Client, nodes: Sequence[Node]) -> Answers:
    """Nodes that are not ready, or too old for it, are left out."""
    there = {number: node for number, node in enumerate(nodes, 1) if node.status.state == NodeState.READY}
    there = {number: node for number, node in there.items() if node.data_path_addr}
    if len(there) < 2:
        return {}

    async def of(number: int) -> Mapping[str, Passed]:
        peers = tuple(End(number=n, address=node.data_path_addr) for n, node in there.items() if n != number)
        try:
            return await ask(
                client, Probe(number=number, seconds=SECONDS, peers=peers), node=there[number].id
            )
        except PyswarmError:
            return {}

    found = dict(zip(there, await asyncio.gather(*map(of, there)), strict=True))
    names = {str(number): node.description.hostname for number, node in there.items() if found[number]}
    return {
        (names[str(number)], names[other]): answer
        for number, answers in found.items()
        for other, answer in answers.items()
        if other in names
    }


def judged(answers: Answers, port: int) -> Iterator[Finding]:
    """What is wrong with the ways; a way that is closed is told once for both ends, and one machine that nobody reaches
    in one sentence. Pure."""
    names = sorted({name for pair in answers for name in pair})
    closed = {frozenset(pair) for pair, answer in answers.items() if answer["delay"] < 0}
    alone = [name for name in names if all(frozenset((name, o)) in closed for o in names if o != name)]
    if len(names) > 2 and len(alone) < len(names):
        for name in alone:
            closed = {pair for pair in closed if name not in pair}
            yield _closed(f"between {name} and the other nodes", port)
    for one, other in sorted(map(sorted, closed)):
        yield _closed(f"between {one} and {other}", port)
    for (one, other), answer in sorted(answers.items()):
        if one < other and answer["delay"] >= 0:
            yield from _narrow_or_far(one, other, answer)


def _closed(where: str, port: int) -> Finding:
    return Finding(
        check="overlay",
        text=f"{where} no VXLAN packets pass: containers there do not reach each other",
        remedy=f"open UDP port {port} in the firewalls on the way, in both directions",
    )


def _narrow_or_far(one: str, other: str, answer: Passed) -> Iterator[Finding]:
    if not answer["large"]:
        yield Finding(
            check="overlay",
            text=f"between {one} and {other} small packets pass, and large ones are lost: connections hang",
            remedy="give the nodes' links the MTU that the way has (ip link set DEV mtu N), or networks a smaller one: "
            "--opt com.docker.network.driver.mtu=1350",
        )
    if answer["delay"] > FAR:
        yield Finding(
            check="overlay",
            text=f"{one} and {other} are {answer['delay'] * 1000:.0f} ms apart, there and back",
            remedy="keep managers near each other, and services that talk much on one side: placement constraints",
        )
