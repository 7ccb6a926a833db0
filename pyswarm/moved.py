"""Keeps modules importable under their names from earlier releases, so that programs and installed systemd units keep
working.

Importing `pyswarm` installs this module's import finder ahead of Python's own finders. Importing an old name returns
the same module object as importing the new name, so a change to the module is visible under both names."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Mapping, Sequence
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

MOVED: Mapping[str, str] = {
    "cli.ssh.relay": "pyswarm.contexts.ssh.relay",
    "compose.parts": "compose.convert_fields",
    "compose.refusals": "compose.spec_validation",
    "compose.short": "compose.short_syntax",
    "manager.control.validate": "pyswarm.validation.validate",
    "manager.rest": "engine_api",
    "node_agent.inside": "node_agent.archive.archive_helper",
    "node_agent.network.carrier": "node_agent.network.tcp_proxy",
    "node_agent.program": "pyswarm.self_update",
    "node_agent.self_update": "pyswarm.self_update",
    "node_agent.runtime.capabilities": "pyswarm.validation.capabilities",
    "node_agent.runtime.signals": "pyswarm.validation.signals",
    "pyswarm.address_pools": "pyswarm.validation.address_pools",
    "pyswarm.api.figures": "pyswarm.api.usage",
    "pyswarm.api.people": "pyswarm.api.users",
    "pyswarm.capabilities": "pyswarm.validation.capabilities",
    "pyswarm.cli": "cli",
    "pyswarm.constraints": "pyswarm.validation.constraints",
    "pyswarm.container_filters": "pyswarm.docker.container_filters",
    "pyswarm.container_state": "pyswarm.docker.container_state",
    "pyswarm.convergence": "pyswarm.diagnosis.convergence",
    "pyswarm.convergence.giving_up": "pyswarm.diagnosis.convergence.deadline",
    "pyswarm.convergence.wait": "pyswarm.remote.wait",
    "pyswarm.counts": "pyswarm.rules.replica_counts",
    "pyswarm.daemon": "cli.machine.initializing",
    "pyswarm.daemons": "pyswarm.host.daemons",
    "pyswarm.detaching": "pyswarm.remote.detach_keys",
    "pyswarm.devices": "pyswarm.validation.devices",
    "pyswarm.disk": "cli.machine.disk",
    "pyswarm.docker_socket": "pyswarm.validation.docker_socket",
    "pyswarm.dockerfiles": "pyswarm.images.dockerfiles",
    "pyswarm.engine": "engine_api.structs",
    "pyswarm.explaining": "pyswarm.diagnosis.explanations",
    "pyswarm.expressions": "pyswarm.docker.expressions",
    "pyswarm.filters": "pyswarm.docker.filters",
    "pyswarm.gotemplate": "pyswarm.docker.gotemplate",
    "pyswarm.hindrances": "pyswarm.rules.pending_reasons",
    "pyswarm.human": "pyswarm.docker.human",
    "pyswarm.joining": "cli.machine.joining",
    "pyswarm.known_faults": "pyswarm.host.known_faults",
    "pyswarm.lab": "cli.machine.lab",
    "pyswarm.labels": "pyswarm.docker.labels",
    "pyswarm.lan_networks": "pyswarm.validation.lan_networks",
    "pyswarm.leader_search": "pyswarm.transport.leader_search",
    "pyswarm.leaving": "cli.machine.leaving",
    "pyswarm.limits": "pyswarm.host.limits",
    "pyswarm.local_calls": "pyswarm.transport.sync_grpc",
    "pyswarm.local_socket": "pyswarm.transport.local_socket",
    "pyswarm.log_batches": "pyswarm.logs.batches",
    "pyswarm.log_drivers": "pyswarm.validation.log_drivers",
    "pyswarm.log_lines": "pyswarm.remote.log_lines",
    "pyswarm.log_position": "pyswarm.logs.position",
    "pyswarm.logs.lines": "pyswarm.remote.log_lines",
    "pyswarm.moments": "pyswarm.docker.time_parsing",
    "pyswarm.mount_options": "pyswarm.validation.mount_options",
    "pyswarm.names": "pyswarm.docker.names",
    "pyswarm.news": "pyswarm.transport.change_notifier",
    "pyswarm.node_commands": "pyswarm.api.node_commands",
    "pyswarm.nodeconfig": "pyswarm.host.nodeconfig",
    "pyswarm.nodes": "pyswarm.remote.node_client",
    "pyswarm.pki": "pyswarm.transport.pki",
    "pyswarm.ports": "pyswarm.docker.ports",
    "pyswarm.pruning": "pyswarm.docker.pruning",
    "pyswarm.references": "pyswarm.images.references",
    "pyswarm.registries": "pyswarm.images.registries",
    "pyswarm.registry_http": "pyswarm.images.registry_http",
    "pyswarm.remote.change_notifier": "pyswarm.transport.change_notifier",
    "pyswarm.restarts": "pyswarm.rules.restarts",
    "pyswarm.revision": "pyswarm.transport.revision",
    "pyswarm.roles": "pyswarm.validation.roles",
    "pyswarm.rpc": "pyswarm.transport.rpc",
    "pyswarm.schedules": "pyswarm.validation.schedules",
    "pyswarm.session": "pyswarm.remote.terminal_session",
    "pyswarm.signals": "pyswarm.validation.signals",
    "pyswarm.spans": "pyswarm.host.spans",
    "pyswarm.stacks": "pyswarm.validation.stacks",
    "pyswarm.status.backups": "pyswarm.backups.volume_rules",
    "pyswarm.status.canary": "pyswarm.rules.canary",
    "pyswarm.status.container_state": "pyswarm.docker.container_state",
    "pyswarm.status.convergence": "pyswarm.diagnosis.convergence",
    "pyswarm.status.convergence.wait": "pyswarm.remote.wait",
    "pyswarm.status.data_loss": "pyswarm.risks.data_loss",
    "pyswarm.status.diagnosis": "pyswarm.diagnosis.explanations",
    "pyswarm.status.docker_socket": "pyswarm.validation.docker_socket",
    "pyswarm.status.domains": "pyswarm.diagnosis.domains",
    "pyswarm.status.health": "pyswarm.diagnosis.health",
    "pyswarm.status.pending_reasons": "pyswarm.rules.pending_reasons",
    "pyswarm.status.replica_counts": "pyswarm.rules.replica_counts",
    "pyswarm.status.repositories": "pyswarm.diagnosis.repositories",
    "pyswarm.status.restarts": "pyswarm.rules.restarts",
    "pyswarm.status.revisions": "pyswarm.rules.revisions",
    "pyswarm.status.skipped_workers": "pyswarm.risks.skipped_workers",
    "pyswarm.status.standalone": "pyswarm.rules.standalone",
    "pyswarm.status.tasks": "pyswarm.rules.tasks",
    "pyswarm.status.up_to_date": "pyswarm.rules.up_to_date",
    "pyswarm.status.volume_state": "pyswarm.backups.volume_state",
    "pyswarm.supervisor": "pyswarm.host.supervisor",
    "pyswarm.system_paths": "pyswarm.validation.system_paths",
    "pyswarm.tasks": "pyswarm.rules.tasks",
    "pyswarm.telemetry": "pyswarm.host.telemetry",
    "pyswarm.templating": "pyswarm.validation.templating",
    "pyswarm.tmpfs": "pyswarm.host.tmpfs",
    "pyswarm.transport.message": "pyswarm.message",
    "pyswarm.unpacking": "pyswarm.host.unpacking",
    "pyswarm.up_to_date": "pyswarm.rules.up_to_date",
    "pyswarm.validate": "pyswarm.validation.validate",
    "pyswarm.volume_state": "pyswarm.backups.volume_state",
    "pyswarm.volumes": "pyswarm.remote.volumes",
    "pyswarm.wire": "pyswarm.transport.wire",
}
"""Maps the old name of a module, or of a package with all its modules, to the new name."""


MOVED_NAMES: Mapping[tuple[str, str], str] = {
    ("compose.plan", "shown"): "pyswarm.rules.spec_diff",
    ("cli.machine.initializing", "init"): "cli.machine.init",
    **{
        ("cli.machine.initializing", name): "pyswarm.host.daemons"
        for name in ("START_TIMEOUT", "bring_back", "wait_up")
    },
    **{
        ("pyswarm.remote.volumes", name): "pyswarm.remote.volume_deletion"
        for name in ("mounted", "prune", "refuse_away", "remove_copies", "remove_volume")
    },
    ("pyswarm.concurrency", "ending"): "pyswarm.host.subprocesses",
    ("pyswarm.objects", "up_to_date"): "pyswarm.rules.up_to_date",
}
"""Maps (old module, function or class name) to the new module, for single functions and classes that have moved. The
old module cannot simply import them from the new one, because that would create an import cycle."""


def moved_names(module: str) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` for `module`. It looks up names that have moved out of that module in
    MOVED_NAMES, and imports them from their new module."""

    def find(name: str) -> Any:
        if (module, name) not in MOVED_NAMES:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return getattr(importlib.import_module(MOVED_NAMES[module, name]), name)

    return find


def today(name: str) -> str:
    """Return a module's current name, or "" if it has not moved."""
    old = name
    while old and old not in MOVED:
        old = old.rpartition(".")[0]
    return MOVED[old] + name[len(old) :] if old else ""


class _AliasLoader:
    """An import loader that loads a renamed module when it is imported under its old name.

    It does not subclass `importlib.abc.Loader`, which only provides defaults. Importing `importlib.abc` would add 10 ms
    to every start.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._spec: ModuleSpec | None = None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        module = importlib.import_module(self._name)
        self._spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's original `__spec__`, which the import system has overwritten with the spec of the old
        name. There is nothing to execute, because the module already ran when it was imported under its new name."""
        module.__spec__ = self._spec

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the module's code, for `python -m OLD.NAME`."""
        from importlib.util import find_spec

        loader: Any = getattr(find_spec(self._name), "loader", None)  # a file loader, which has get_code
        return loader.get_code(self._name)


class Finder:
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        name = today(fullname)
        if not name:
            return None
        from importlib.util import find_spec

        if find_spec(name) is None:
            return None
        loader: Any = _AliasLoader(name)
        return ModuleSpec(fullname, loader)


def install() -> None:
    if not any(isinstance(each, Finder) for each in sys.meta_path):
        sys.meta_path.insert(0, Finder())
