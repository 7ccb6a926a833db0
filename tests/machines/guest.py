"""Guests under QEMU's software emulation, on a LAN that has no route out."""

import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.machines.debian import run
from tests.machines.images import GATEWAY, Image, address_of, mac_of, ssh_key

SLOWDOWN = float(os.environ.get("PYSWARM_GUEST_SLOWDOWN", "5"))
"""How many of the host's seconds one second lasts in a guest.

An emulated core is about twenty times slower than a real one. With a slower clock the guest sees a merely slow machine,
on which heartbeats and the timeouts of systemd, etcd and released versions of pyswarm hold. Raise it on a busy host.
"""
DEADLINE = 180 * max(SLOWDOWN, 5)
"""The host's seconds that a command or a wait may take."""


class CommandFailed(AssertionError):
    pass


def until[T](condition: Callable[[], T | None], what: str, seconds: float = DEADLINE) -> T:
    """Poll a condition and return its first true value. A failed command counts as not yet."""
    end, last = time.monotonic() + seconds, ""
    while time.monotonic() < end:
        try:
            if value := condition():
                return value
        except CommandFailed as error:
            last = f"\nlast failure: {error}"
        time.sleep(2)
    raise AssertionError(f"not within {seconds:.0f} s: {what}{last}")


def _output(command: list[str], shown: str, stdin: str = "", seconds: float = DEADLINE) -> str:
    try:
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds)
    except subprocess.TimeoutExpired as error:
        raise CommandFailed(
            f"{shown} took more than {seconds:.0f} s:\n{error.stdout}\n{error.stderr}"
        ) from None
    if done.returncode:
        raise CommandFailed(
            f"{shown} exited with {done.returncode}:\n{done.stdout[-4000:]}{done.stderr[-4000:]}"
        )
    return done.stdout.strip()


class Lan:
    """A bridge in a network namespace of its own. The host is on it as the gateway, and forwards nothing."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace

    def command(self, *arguments: str | Path) -> list[str]:
        """Return the command that runs a program of the host on this LAN. It never outlives the tests."""
        return ["setpriv", "--pdeathsig", "KILL", "ip", "netns", "exec", self.namespace, *map(str, arguments)]

    def get(self, url: str, *options: str | Path) -> str:
        curl = self.command("curl", "-fsS", "--noproxy", "*", "--max-time", "20", *options, url)
        return _output(curl, f"GET {url}")


@contextmanager
def isolated_lan(namespace: str) -> Iterator[Lan]:
    run("ip", "netns", "add", namespace)
    try:
        run("ip", "-n", namespace, "link", "set", "lo", "up")
        run("ip", "-n", namespace, "link", "add", "lan", "up", "address", mac_of(0), "type", "bridge")
        run("ip", "-n", namespace, "address", "add", f"{GATEWAY}/24", "dev", "lan")
        yield Lan(namespace)
    finally:
        run("ip", "netns", "delete", namespace)


class Guest:
    """One machine with one core. Its disk is a copy-on-write layer over the image, and outlasts a power cut."""

    emulator: tuple[str, ...] = (
        *("env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1", f"FAKETIME=+0 x{1 / SLOWDOWN}"),
        *("FAKETIME_DONT_FAKE_MONOTONIC=0", "qemu-system-x86_64"),
    )
    serial_port = "ttyS0"

    def __init__(self, lan: Lan, number: int, image: Image, directory: Path) -> None:
        self.lan, self.image = lan, image
        self.name, self.address = f"guest{number}", address_of(number)
        self.console = directory / f"{self.name}.console"
        self.packets = directory / f"{self.name}.pcap"
        """All packets of its network card since it was last powered on."""
        self._mac = mac_of(number)
        self._disk = directory / f"{self.name}.qcow2"
        self._ssh_socket = directory / f"{self.name}.ssh"
        self._qemu: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Guest:
        backing = self.image.directory / "disk.raw"
        run("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", backing, self._disk)
        run(*self.lan.command("ip", "tuntap", "add", self.name, "mode", "tap"))
        run(*self.lan.command("ip", "link", "set", self.name, "master", "lan", "up"))
        self.power_on()
        return self

    def __exit__(self, *_: object) -> None:
        self.cut_power()
        run(*self.lan.command("ip", "link", "delete", self.name))
        self._disk.unlink()

    def power_on(self) -> None:
        """Start the machine. `wait_for_boot` waits for it."""
        files = self.image.directory
        # Without no_timer_check, the kernel can take a slowed timer for a broken one and panic.
        kernel_options = (
            f"root=/dev/vda console={self.serial_port} net.ifnames=0 mitigations=off no_timer_check "
            f"systemd.hostname={self.name}"
        )
        qemu = self.lan.command(
            *self.emulator,
            *shlex.split("-accel tcg -smp 1 -m 2048 -nodefaults -display none"),
            *("-serial", "stdio", "-device", "virtio-rng-pci", "-append", kernel_options),
            *("-kernel", files / "vmlinuz", "-initrd", files / "initrd.img"),
            *("-drive", f"file={self._disk},if=virtio,cache=unsafe"),
            *("-netdev", f"tap,id=lan,ifname={self.name},script=no,downscript=no"),
            *("-device", f"virtio-net-pci,netdev=lan,mac={self._mac},romfile="),
            *("-object", f"filter-dump,id=capture,netdev=lan,file={self.packets}"),
        )
        with self.console.open("ab") as console:
            self._qemu = subprocess.Popen(
                qemu, stdin=subprocess.DEVNULL, stdout=console, stderr=console, start_new_session=True
            )

    def cut_power(self) -> None:
        if self._qemu is not None:
            self._qemu.kill()
            self._qemu.wait()
            self._qemu = None
        subprocess.run(self._ssh("-O", "exit"), capture_output=True)

    def shut_down_and_save(self, disk: Path) -> None:
        """Shut the machine down cleanly, and write its disk to a raw file."""
        self.run("systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl poweroff")
        assert self._qemu is not None
        self._qemu.wait(DEADLINE)
        run("qemu-img", "convert", "-O", "raw", self._disk, disk)

    def wait_for_boot(self, previous_boot: str = "") -> None:
        def booted() -> bool:
            assert self._qemu is not None and self._qemu.poll() is None, (
                f"QEMU has exited: see {self.console}"
            )
            return self.boot_id() != previous_boot

        until(booted, f"{self.name} boots (see {self.console})")

    def reboot(self) -> None:
        previous_boot = self.boot_id()
        self.run("systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot")
        self.wait_for_boot(previous_boot)

    def boot_id(self) -> str:
        return self.run("cat /proc/sys/kernel/random/boot_id", seconds=60)

    def run(self, script: str, stdin: str = "", seconds: float = DEADLINE) -> str:
        """Run a shell command as root and return its output. Raises CommandFailed unless it exits with 0."""
        with_sudo = shlex.join(("sudo", "-H", "bash", "-c", f"cd\n{script}"))
        command = script if self.image.login == "root" else with_sudo
        return _output([*self._ssh(), command], f"{self.name}: `{script}`", stdin, seconds)

    def write(self, directory: str, files: Mapping[str, str]) -> None:
        for name, text in files.items():
            self.run(f"install -D -m 644 /dev/stdin {shlex.quote(f'{directory}/{name}')}", text)

    def _ssh(self, *arguments: str) -> list[str]:
        # All commands share one connection: a key exchange takes the guest seconds.
        options = (
            *("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR"),
            *("ControlMaster=auto", f"ControlPath={self._ssh_socket}", "ControlPersist=600"),
            *("KexAlgorithms=curve25519-sha256", "ConnectTimeout=60", "ServerAliveInterval=5"),
            "ServerAliveCountMax=60",
        )
        flags = (f"-o{option}" for option in options)
        return self.lan.command(
            "ssh", "-F", "none", "-i", ssh_key(), *flags, *arguments, f"{self.image.login}@{self.address}"
        )
