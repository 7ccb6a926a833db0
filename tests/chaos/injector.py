"""Applies a plan's faults to the lab's machines, and undoes each one when its time is up.

A fault counts only if it had an effect: a process got a signal, a packet was dropped, or the managers accepted a
change.
"""

import asyncio
import contextlib
import functools
import json
import os
import signal
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager

from cli.machine.lab import Lab, Machine
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.host import supervisor, syscalls
from tests.chaos import clocks, disks
from tests.chaos.members import Members, NoEffect
from tests.chaos.plan import LEADER, Fault, Kind
from tests.e2e.cluster import containers_of
from tests.e2e.machine import processes

Undo = Callable[[], None]
LEADER_QUERY_TIMEOUT = 1.0
"""The seconds that a manager has to report whether it is the leader."""


def no_undo() -> None:
    """The undo function of an instantaneous fault."""


class Injector:
    """Injects the faults of one run. `note` is called with each entry of the timeline."""

    def __init__(self, lab: Lab, members: Members, note: Callable[[str], None]) -> None:
        self.effects: Counter[Kind] = Counter()
        """The number of faults of each kind that had an effect."""
        self._lab = lab
        self._members = members
        self._note = note
        self._powered_off: set[str] = set()
        """Machines without power."""
        self._tables = 0
        self._has_netem: bool | None = None

    async def run(self, faults: Sequence[Fault]) -> None:
        """Inject the faults on schedule, and return when the last has ended. All are undone even if this is
        interrupted."""
        begin = asyncio.get_running_loop().time()
        async with asyncio.TaskGroup() as group:
            for fault in faults:
                await asyncio.sleep(max(0.0, begin + fault.at - asyncio.get_running_loop().time()))
                group.create_task(self._inject(fault))

    async def _inject(self, fault: Fault) -> None:
        machine = await self._machine(fault.machine)
        if machine is None or (fault.machine and machine.name in self._powered_off | self._members.away):
            self._note(f"skipped, because the machine is not available: {fault}")
            return
        self._note(f"{fault}" + (f" ({machine.name})" if fault.machine == LEADER else ""))
        try:
            async with self._members.change(fault.kind, machine) or self._applied(fault, machine):
                await asyncio.sleep(fault.lasts)
        except NoEffect as reason:
            self._note(f"no effect, because {reason}: {fault}")
            return
        self.effects[fault.kind] += 1
        self._note(f"ended: {fault.kind} {machine.name if fault.machine else ''}")

    @asynccontextmanager
    async def _applied(self, fault: Fault, machine: Machine) -> AsyncGenerator[None]:
        undo = await asyncio.to_thread(self._begin, fault, machine)
        try:
            yield
        finally:
            await asyncio.shield(asyncio.to_thread(undo))

    async def _machine(self, name: str) -> Machine | None:
        if name != LEADER:
            return self._lab.machine(name) if name else self._lab.machines[0]
        managers = [m for m in self._lab.machines if m.role == "manager"]
        for machine in managers:
            with contextlib.suppress(PyswarmError, TimeoutError):
                async with (
                    asyncio.timeout(LEADER_QUERY_TIMEOUT),
                    Client.local(machine.run / "pyswarm.sock", LEADER_QUERY_TIMEOUT) as client,
                ):
                    if (await client.info()).is_leader:
                        return machine
        return None

    def _begin(self, fault: Fault, machine: Machine) -> Undo:
        others = [self._lab.machine(name) for name in fault.others if name != machine.name]
        match fault.kind:
            case "kill":
                self._signal(machine, fault.part, signal.SIGKILL)
                return no_undo
            case "pause":
                return self._pause(machine, fault.part)
            case "isolate":
                return self._install_rules(
                    self._partition_rules([machine], [m for m in self._lab.machines if m != machine])
                )
            case "split":
                side = [machine, *others]
                return self._install_rules(
                    self._partition_rules(side, [m for m in self._lab.machines if m not in side])
                )
            case "one way":
                return self._install_rules({machine: [f"ip daddr {o.address} drop" for o in others]})
            case "loss":
                return self._drop_packets(machine, others, fault.amount)
            case "delay":
                return self._delay(machine, others, fault.amount)
            case "full disk":
                disks.fill(machine)
                return functools.partial(disks.free, machine)
            case "clock":
                clocks.set_offset(machine, fault.amount)
                return functools.partial(clocks.set_offset, machine, 0)
            case "power cut":
                return self._cut_power(machine)
            case _:
                raise AssertionError(f"{fault.kind} must be injected by Members")

    # ------------------------------------------------------------------------------ processes

    def _pids(self, machine: Machine, part: str) -> list[int]:
        match part:
            case "manager" | "agent" | "supervisor":
                found = supervisor.holder(machine.run / f"{part}.lock")
                return [found] if found else []
            case "etcd":
                return [p for p, a in processes(f"{machine.state}/etcd").items() if a[0].endswith("etcd")]
            case "conmon":
                return [p for p, a in processes(f"{machine.run}/agent").items() if a[0].endswith("conmon")]
            case _:
                return sorted(containers_of(machine).values())

    def _signal(self, machine: Machine, part: str, number: signal.Signals) -> list[int]:
        """Send the signal to one process of the given kind, and return its pidfd, which is safe from pid reuse. Raises
        NoEffect if there is no such process."""
        for pid in sorted(self._pids(machine, part))[:1]:
            with contextlib.suppress(ProcessLookupError):
                descriptor = syscalls.pidfd_open(pid)
                syscalls.pidfd_send_signal(descriptor, number)
                return [descriptor]
        raise NoEffect(f"{machine.name} has no such process now")

    def _pause(self, machine: Machine, part: str) -> Undo:
        stopped = self._signal(machine, part, signal.SIGSTOP)

        def resume() -> None:
            for descriptor in stopped:
                with contextlib.suppress(ProcessLookupError):
                    syscalls.pidfd_send_signal(descriptor, signal.SIGCONT)
                os.close(descriptor)

        return resume

    def _cut_power(self, machine: Machine) -> Undo:
        self._powered_off.add(machine.name)
        machine.kill()

        def boot() -> None:
            machine.start()
            self._powered_off.discard(machine.name)

        return boot

    # ------------------------------------------------------------------------------ the network

    def _partition_rules(self, one: Sequence[Machine], other: Sequence[Machine]) -> dict[Machine, list[str]]:
        """Return each machine's nftables rules that drop its packets to the other side of a partition."""
        pairs = [(here, other) for here in one] + [(here, one) for here in other]
        return {here: [f"ip daddr {there.address} drop" for there in peers] for here, peers in pairs}

    def _drop_packets(self, machine: Machine, others: Sequence[Machine], percent: int) -> Undo:
        some = f"numgen random mod 100 < {percent} drop"
        both = [(machine, other) for other in others] + [(other, machine) for other in others]
        return self._install_rules({here: [f"ip daddr {there.address} {some}"] for here, there in both})

    def _delay(self, machine: Machine, others: Sequence[Machine], milliseconds: int) -> Undo:
        """Delay all packets that the machine sends. Without netem in the kernel, drop 20% instead, which also causes
        delays."""
        discipline = ("dev", "eth0", "root", "netem", "delay", f"{milliseconds}ms")
        if machine.exec("tc", "qdisc", "add", *discipline).returncode == 0:
            return lambda: discard(machine.exec("tc", "qdisc", "delete", *discipline))
        if self._has_netem is None:
            self._has_netem = False
            self._note("this kernel has no netem: packets are dropped instead of delayed")
        return self._drop_packets(machine, others, 20)

    def _install_rules(self, rules: dict[Machine, list[str]]) -> Undo:
        """Install rules for the machines' outgoing packets, in a separate nftables table that takes precedence over all
        others."""
        self._tables += 1
        table = f"chaos{self._tables}"
        for machine, lines in rules.items():
            script = [
                f"add table inet {table}",
                f"add chain inet {table} out {{ type filter hook postrouting priority -400; }}",
                *(f"add rule inet {table} out {line.replace('drop', 'counter drop')}" for line in lines),
            ]
            machine.exec("nft", "; ".join(script))

        def remove() -> None:
            lost = 0
            for machine in rules:
                lost += _dropped(machine.exec("nft", "-j", "list", "table", "inet", table).stdout)
                machine.exec("nft", "delete", "table", "inet", table)
            if not lost:
                raise NoEffect("no packet was lost")

        return remove


def _dropped(table: str) -> int:
    """Return the number of packets that a table's rules have counted."""
    entries = json.loads(table or "{}").get("nftables", ())
    words = [word for entry in entries for word in entry.get("rule", {}).get("expr", ())]
    return sum(word["counter"]["packets"] for word in words if "counter" in word)


def discard(result: object) -> None:
    """Drop a result."""
