"""The lab in which the routines are played: a laptop, servers with systemd, a registry, and the apps' visitors."""

import asyncio
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from pyswarm.api import LogRange
from pyswarm.client import Client
from pyswarm.objects import Network, Node, NodeState, Service, StackRevision, Task, TaskState, Volume
from pyswarm.rules.tasks.states import is_job, updating
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import in_network
from tests.e2e.ssh_site import Site, address_of
from tests.e2e.systemd_machine import SystemdMachine
from tests.routines import downloads, mailbox, registry
from tests.routines.apps import APPS, App
from tests.routines.laptop import Laptop
from tests.routines.visitors import Browser

DEADLINE = 300
"""Seconds after which a wait counts as hung."""
LOGS = downloads.CACHE / "logs"


@dataclass(frozen=True)
class State:
    """The cluster's objects at one moment."""

    nodes: Sequence[Node] = ()
    services: Sequence[Service] = ()
    tasks: Sequence[Task] = ()
    volumes: Sequence[Volume] = ()
    newest_revisions: Sequence[StackRevision] = ()

    def newest_revision(self, stack: str) -> StackRevision:
        return next(revision for revision in self.newest_revisions if revision.stack == stack)

    def node(self, server: str) -> Node:
        return next(node for node in self.nodes if node.description.hostname == server)

    def running(self, service: str) -> list[Task]:
        tasks = (task for task in self.tasks if task.service_name == service)
        return [task for task in tasks if task.status.state == task.desired_state == TaskState.RUNNING]

    def servers_of(self, service: str) -> list[str]:
        names = {node.id: node.description.hostname for node in self.nodes}
        return [names[task.node_id] for task in self.running(service)]

    def lasting_services(self) -> list[Service]:
        """Return the services that run all the time, unlike jobs and migrations."""
        services = (service for service in self.services if not is_job(service))
        return [service for service in services if not service.spec.name.endswith("_migrate")]

    def is_settled(self) -> bool:
        return not any(volume.move for volume in self.volumes) and all(
            len(self.running(service.spec.name)) == service.spec.mode.replicas and not updating(service)
            for service in self.lasting_services()
        )


@dataclass
class Lab:
    site: Site
    laptop: Laptop
    browser: Browser
    mailboxes: mailbox.Mailboxes
    apps: list[App]
    manager_count: int
    servers: list[str] = field(default_factory=list)
    """The names of the servers that are in the cluster."""
    managers: list[str] = field(default_factory=list)

    def machine(self, server: str) -> SystemdMachine:
        return self.site.servers[_number(server) - 1]

    def cut_power(self, server: str) -> None:
        self.site.cut_power(_number(server))

    def power_on(self, server: str) -> None:
        self.site.power_on(_number(server))

    def wait_until_ready(self, server: str) -> None:
        until(
            lambda: self.state().node(server).status.state == NodeState.READY, f"{server} is Ready", DEADLINE
        )

    def point_domains_at(self, servers: Sequence[str]) -> None:
        self.browser.records.addresses = [address_of(_number(server)) for server in servers]

    def state(self) -> State:
        """Ask a manager directly, which costs the busy machine much less than a command would."""
        if not self.managers:
            return State()
        return self.browser.call(_read_state(self._socket()))

    def networks(self) -> Sequence[Network]:
        return self.browser.call(_read_networks(self._socket()))

    def log_ranges(self, stack: str) -> Sequence[LogRange]:
        return self.browser.call(_read_log_ranges(self._socket(), stack))

    def _socket(self) -> Path:
        machine = next(machine for machine in map(self.machine, self.managers) if machine.is_on)
        return Path(f"/proc/{machine.pid}/root/run/pyswarm/pyswarm.sock")

    def save_logs(self) -> None:
        shutil.rmtree(LOGS, ignore_errors=True)
        LOGS.mkdir()
        for machine in self.site.servers:
            if machine.is_on:
                journal = machine.run("journalctl", "--unit=pyswarm-*", "--output=cat", ok=False)
                (LOGS / f"{machine.directory.name}.log").write_text(journal)


def _number(server: str) -> int:
    return int(server.removeprefix("server"))


async def _read_state(socket: Path) -> State:
    async with Client.local(socket) as client:
        lists = (client.nodes(), client.services(), client.tasks(), client.volumes(), client.revisions())
        return State(*await asyncio.gather(*lists))


async def _read_networks(socket: Path) -> Sequence[Network]:
    async with Client.local(socket) as client:
        return await client.networks()


async def _read_log_ranges(socket: Path, stack: str) -> Sequence[LogRange]:
    async with Client.local(socket) as client:
        return (await client.restore_points(stack)).ranges


@contextmanager
def open_lab(
    app_names: Sequence[str],
    *,
    servers: int,
    managers: int,
    health_checks: bool = True,
    later_images: Sequence[str] = (),
) -> Iterator[Lab]:
    """Start servers without pyswarm. Meanwhile this thread is in the laptop's network, which has no route out."""
    kinds = [APPS[name] for name in app_names]
    images = sorted({*later_images, *(image for kind in kinds for image in kind.images)})
    wheels = downloads.wheels()
    for image in images:
        downloads.image(image)

    with ExitStack() as stack:
        site = stack.enter_context(closing(Site()))
        site.start(servers)
        stack.enter_context(in_network(site.network))
        stack.enter_context(registry.serving(site.directory / "registry"))
        for image in images:
            registry.push(image)
        laptop = Laptop(site, wheels)
        stack.enter_context(laptop.serving_git())
        browser = stack.enter_context(closing(Browser()))
        apps = [kind(laptop, browser, site.copy_to_laptop(kind.source, kind.name)) for kind in kinds]
        if not health_checks:
            for app in apps:
                app.remove_health_checks()
        lab = Lab(site, laptop, browser, stack.enter_context(mailbox.serving()), apps, managers)
        try:
            yield lab
        finally:
            lab.save_logs()
            for app in apps:
                browser.call(app.close_to_visitors())
