"""Derives the schedule of faults from a seed. Does no I/O.

Each fault has a start time and a duration, and faults may overlap. A fault's target is a machine's name or `leader`
(whichever manager leads at that time), so that the plan does not depend on how the cluster behaves.
"""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

Kind = Literal[
    "kill",
    "pause",
    "split",
    "isolate",
    "one way",
    "loss",
    "delay",
    "full disk",
    "clock",
    "power cut",
    "demote",
    "promote",
    "drain",
    "leave",
    "lose",
    "rotate tokens",
    "rotate root",
]
"""With `lose`, the machine dies permanently and is removed from the cluster, and a new node joins in its place."""
LEADER = "leader"
KILLABLE = ("manager", "etcd", "agent", "supervisor", "conmon", "container")
"""The processes that can be killed. The supervisor restarts the agent and the manager, either of them restarts the
supervisor, and the manager restarts etcd."""
PAUSABLE = ("manager", "etcd", "agent", "conmon")
QUIET_START, QUIET_END = 2.0, 4.0
"""The seconds at the start and at the end of a run in which no fault begins."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault. Times are in seconds since the start of the run."""

    at: float
    lasts: float
    """The duration; 0 for an instantaneous fault."""
    kind: Kind
    machine: str
    """The machine's name or LEADER; "" for a fault of the whole cluster."""
    part: str = ""
    """For `kill` and `pause`: the process."""
    others: tuple[str, ...] = ()
    """For partitions, loss and delay: the other machines involved."""
    amount: int = 0
    """The percentage of packets lost, the delay in milliseconds, or the clock's offset in seconds."""

    def __str__(self) -> str:
        words: list[str] = [self.kind, f"the {self.part} of {self.machine}" if self.part else self.machine]
        words = list(filter(None, words))
        if self.others:
            words.append(f"against {', '.join(self.others)}")
        if self.amount:
            words.append(f"by {self.amount:+d}" if self.kind == "clock" else f"by {self.amount}")
        return " ".join(words) + (f" for {self.lasts:.1f} s" if self.lasts else "")


def plan(
    seed: int, duration: float, managers: Sequence[str], workers: Sequence[str], disks: Sequence[str]
) -> tuple[Fault, ...]:
    """Return the faults of a run, sorted by start time. `disks` names the machines whose disk may be filled."""
    rng = random.Random(seed)
    chooser = _Chooser(rng, tuple(managers), tuple(workers), tuple(disks))
    faults: list[Fault] = []
    now = QUIET_START
    while now < duration - QUIET_END:
        fault = chooser.fault(now)
        lasts = min(fault.lasts, duration - now)
        faults.append(Fault(now, lasts, fault.kind, fault.machine, fault.part, fault.others, fault.amount))
        now += rng.uniform(0.3, 2.0) + (lasts if rng.random() < 0.75 else 0.0)
    return tuple(faults)


class _Chooser:
    def __init__(
        self,
        rng: random.Random,
        managers: tuple[str, ...],
        workers: tuple[str, ...],
        disks: tuple[str, ...],
    ) -> None:
        self._rng = rng
        self._managers = managers
        self._workers = workers
        self._machines = (*managers, *workers)
        self._disks = disks
        self._kinds: tuple[tuple[Kind, int], ...] = (
            ("kill", 8),
            ("pause", 4),
            ("isolate", 3),
            ("split", 2),
            ("one way", 2),
            ("loss", 2),
            ("delay", 1),
            ("clock", 2),
            ("full disk", 2 if disks else 0),
            ("power cut", 2),
            ("demote", 2),
            ("promote", 1),
            ("drain", 1),
            ("leave", 2),
            ("lose", 2),
            ("rotate tokens", 1),
            ("rotate root", 1),
        )

    def fault(self, at: float) -> Fault:
        kinds, weights = zip(*self._kinds, strict=True)
        kind: Kind = self._rng.choices(kinds, weights)[0]
        lasts = round(self._rng.choice((0.5, 1.5, 3.0, 6.0)) * self._rng.uniform(0.7, 1.3), 2)
        match kind:
            case "kill":
                part = self._rng.choice(KILLABLE)
                return Fault(at, 0.0, kind, self._host_of(part), part)
            case "pause":
                part = self._rng.choice(PAUSABLE)
                return Fault(at, lasts, kind, self._host_of(part), part)
            case "isolate":
                return Fault(at, lasts, kind, self._any())
            case "split":
                side = tuple(sorted(self._rng.sample(self._machines, len(self._machines) // 2)))
                return Fault(at, lasts, kind, side[0], others=side[1:])
            case "one way" | "loss" | "delay":
                one, other = self._rng.sample(self._machines, 2)
                amount = {"loss": self._rng.choice((5, 20, 50)), "delay": 100}.get(kind, 0)
                return Fault(at, lasts, kind, one, others=(other,), amount=amount)
            case "clock":
                amount = self._rng.choice((-120, -20, 20, 120))
                return Fault(at, max(lasts, 3.0), kind, self._any(), amount=amount)
            case "full disk":
                return Fault(at, lasts, kind, self._rng.choice(self._disks))
            case "power cut" | "drain" | "leave" | "lose":
                return Fault(at, lasts, kind, self._any())
            case "demote":
                return Fault(at, lasts, kind, self._rng.choice((LEADER, *self._managers)))
            case "promote":
                return Fault(at, lasts, kind, self._rng.choice(self._workers))
            case "rotate tokens" | "rotate root":
                return Fault(at, 0.0, kind, "")

    def _host_of(self, part: str) -> str:
        """Choose a machine that runs this process. The leader is twice as likely as any other manager."""
        if part in ("manager", "etcd"):
            return self._rng.choice((LEADER, *self._managers))
        return self._rng.choice(self._machines)

    def _any(self) -> str:
        return self._rng.choice((LEADER, *self._machines))
