"""Gives a lab machine's link a delay, jitter, loss, rates and a queue. It needs root and the TUN driver, but no netem.

    python -m tests.shaper LAB MACHINE --delay 40 --up 10 --down 50    set or change the shape; connections stay open
    python -m tests.shaper LAB MACHINE --loss 100                      cut the link
    python -m tests.shaper LAB MACHINE                                 print its counters

Times are milliseconds and loss is a percentage, both in each direction. Rates are Mbit/s. The shapes of two machines
add up. One process for each machine forwards its frames between two taps, and ends with the lab.
"""

import argparse
import contextlib
import fcntl
import json
import math
import os
import random
import select
import socket
import struct
import subprocess
import sys
import time
from collections import deque
from dataclasses import asdict, dataclass, fields
from pathlib import Path

from cli.machine.lab import Lab, Machine
from cli.machine.lab_hardware import call

_TUNSETIFF, _TUNSETOFFLOAD = 0x400454CA, 0x400454D0
_IFF_TAP, _IFF_NO_PI, _IFF_VNET_HDR = 0x0002, 0x1000, 0x4000
_TUN_F_CSUM, _TUN_F_TSO4 = 0x01, 0x02
_PREFIX = struct.Struct("=4xH4x")
"""The virtio_net_hdr before each frame. Its one field here is the segment size, which is 0 for a single packet."""
_ETHERTYPE, _ARP = slice(_PREFIX.size + 12, _PREFIX.size + 14), b"\x08\x06"
_SEGMENT_HEADERS = 66
"""The bytes of Ethernet, IPv4 and TCP with timestamps."""
_TICK = 0.001
"""A busy link is served in batches this many seconds apart, which costs far less than waking for each frame."""
_BATCH = 512
_IDLE = 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """A link's properties, in the units of the command line. The default is a plain link."""

    delay: float = 0
    jitter: float = 0
    loss: float = 0
    up: float = math.inf
    down: float = math.inf
    queue: float = 100
    """A packet that would wait longer than this for its turn is dropped."""

    def __post_init__(self) -> None:
        if min(asdict(self).values()) < 0 or not (self.up and self.down) or self.loss > 100:
            raise ValueError(f"{self}: values must not be negative, rates not 0, and loss not above 100")


@dataclass(slots=True)
class Counters:
    """One direction's totals since the link was first shaped."""

    bytes: int = 0
    lost: int = 0
    overflowed: int = 0
    worst_lateness: float = 0
    """The most milliseconds that a busy CPU added to a frame's delay."""


def shape_link(lab: Lab, machine: Machine, shape: Shape) -> None:
    """Set a machine's shape, which is in force on return. The lab's new connections then use cubic."""
    if not _control_path(machine.link).exists():
        _use_cubic(lab)
    shape_interface(machine.link, lab.bridge, shape)


def shape_interface(link: str, bridge: str, shape: Shape) -> None:
    """Set the shape of any port of a bridge in this thread's network namespace."""
    if not _control_path(link).exists():
        start = f"from tests.shaper import start_forwarder; start_forwarder({link!r}, {bridge!r})"
        subprocess.run([sys.executable, "-c", start], cwd=Path(__file__).parents[1], check=True)
    _call_forwarder(link, shape)


def read_counters(machine: Machine) -> dict[str, Counters]:
    """Return the counters of a shaped machine, for "up" and "down"."""
    return _call_forwarder(machine.link, None)


def read_worst_lateness(lab: Lab) -> float:
    """Return the worst lateness in a lab whose machines are all shaped."""
    return max(
        counters.worst_lateness for machine in lab.machines for counters in read_counters(machine).values()
    )


def _use_cubic(lab: Lab) -> None:
    for machine in lab.machines:
        if machine.exec("sysctl", "net.ipv4.tcp_congestion_control").stdout.split()[-1] != "cubic":
            # A namespace's default is limited to the host's allowed list, but a route's is not. Unlike a default, the
            # route overrides a choice that a socket made before it was connected.
            route = f"ip route replace {lab.subnet} dev eth0 src {machine.address} congctl cubic"
            call(*machine.argv(route.split()))


def _control_path(link: str) -> Path:
    # The index, unlike the name, is not reused by the next lab while the old forwarder is still exiting.
    return Path(f"/run/pyswarm-shaper-{socket.if_nametoindex(link)}")


def _call_forwarder(link: str, shape: Shape | None) -> dict[str, Counters]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.bind("")
        client.sendto(json.dumps(shape and asdict(shape)).encode(), str(_control_path(link)))
        return {name: Counters(**values) for name, values in json.loads(client.recv(4096)).items()}


class Direction:
    """The frames on their way in one direction. They never overtake each other."""

    def __init__(self) -> None:
        self.frames = deque[tuple[float, bytes]]()
        self.counters = Counters()
        self._busy_until = self._last_due = 0.0

    def admit(self, frame: bytes, shape: Shape, rate: float, now: float) -> None:
        # ARP never crosses a real long link, and a lost request would stall all traffic for a second.
        if shape.loss and random.random() * 100 < shape.loss and frame[_ETHERTYPE] != _ARP:
            self.counters.lost += 1
            return
        if self._busy_until - now > shape.queue / 1000:
            self.counters.overflowed += 1
            return
        size = len(frame) - _PREFIX.size
        if segment := _PREFIX.unpack_from(frame)[0]:
            size += (size - _SEGMENT_HEADERS - 1) // segment * _SEGMENT_HEADERS
        self.counters.bytes += size
        self._busy_until = max(self._busy_until, now) + size * 8e-6 / rate
        delay = (
            max(0, shape.delay + random.uniform(-shape.jitter, shape.jitter)) if shape.jitter else shape.delay
        )
        self._last_due = max(self._last_due, self._busy_until + delay / 1000)
        self.frames.append((self._last_due, frame))

    def forward(self, source: int, sink: int, shape: Shape, rate: float) -> None:
        now, frames = time.monotonic(), self.frames
        with contextlib.suppress(BlockingIOError):
            for _ in range(_BATCH):
                self.admit(os.read(source, 66_000), shape, rate, now)
        if frames:
            self.counters.worst_lateness = max(self.counters.worst_lateness, 1000 * (now - frames[0][0]))
        while frames and frames[0][0] <= now + _TICK / 2:
            os.write(sink, frames.popleft()[1])


def _open_tap(name: str, bridge: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI | _IFF_VNET_HDR))
    call("ip", "link", "set", name, "master", bridge, "txqueuelen", "10000", "up")
    return tap


def start_forwarder(link: str, lab_bridge: str) -> None:
    """Move the link to a bridge of its own, and fork a daemon that connects the two bridges."""
    index, path = socket.if_nametoindex(link), _control_path(link)
    bridge = f"shape{index}"
    with contextlib.ExitStack() as stack:
        # A bridge without a set address takes one from its ports, and the machines have cached the present one.
        address = json.loads(call("ip", "-json", "link", "show", lab_bridge))[0]["address"]
        call("ip", "link", "set", lab_bridge, "address", address)
        # That address may be this link's, whose new bridge would then keep the frames for the host.
        call("ip", "link", "set", link, "address", f"02:{os.urandom(5).hex(':')}")
        call("ip", "link", "add", bridge, "arp", "off", "up", "type", "bridge")
        stack.callback(call, "ip", "link", "delete", bridge)
        near, far = _open_tap(f"{bridge}n", bridge), _open_tap(f"{bridge}f", lab_bridge)
        control = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        control.bind(str(path))
        stack.callback(path.unlink)
        call("ip", "link", "set", link, "master", bridge)
        _detach()
        _forward_frames(index, near, far, control)


def _detach() -> None:
    if os.fork():
        os._exit(0)
    null = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        os.dup2(null, stream)
    os.setsid()
    with contextlib.suppress(PermissionError):  # without the priority, the lateness shows the harm
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))


def _forward_frames(index: int, near: int, far: int, control: socket.socket) -> None:
    """Forward frames and answer requests until the link with this index is gone."""
    up, down, shape, next_check = Direction(), Direction(), Shape(), 0.0
    while True:
        up.forward(near, far, shape, shape.up)
        down.forward(far, near, shape, shape.down)
        now = time.monotonic()
        if now >= next_check:
            if index not in dict(socket.if_nameindex()):
                return
            next_check = now + _IDLE
        wait = min([_IDLE, *(direction.frames[0][0] - now for direction in (up, down) if direction.frames)])
        watched = [control] if wait < 1.5 * _TICK else [control, near, far]
        if control not in select.select(watched, (), (), max(wait, _TICK))[0]:
            continue
        request, client = control.recvfrom(4096)
        if values := json.loads(request):
            shape = Shape(**values)
            # TCP's bursts are much cheaper to forward unsegmented, but loss must hit single packets.
            for tap in (near, far):
                fcntl.ioctl(tap, _TUNSETOFFLOAD, _TUN_F_CSUM | (0 if shape.loss else _TUN_F_TSO4))
        with contextlib.suppress(ConnectionRefusedError):
            control.sendto(
                json.dumps({"up": asdict(up.counters), "down": asdict(down.counters)}).encode(), client
            )


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("lab")
    parser.add_argument("machine")
    parser.add_argument("--lab-dir", type=Path)
    for field in fields(Shape):
        parser.add_argument(
            f"--{field.name}", type=float, default=argparse.SUPPRESS, help=f"default: {field.default}"
        )
    options = vars(parser.parse_args())
    lab = Lab.load(options.pop("lab"), options.pop("lab_dir"))
    machine = lab.machine(options.pop("machine"))
    if options:
        shape_link(lab, machine, Shape(**options))
    elif _control_path(machine.link).exists():
        print(read_counters(machine))
    else:
        parser.error(f"{machine.name} is not shaped")


if __name__ == "__main__":
    main()
