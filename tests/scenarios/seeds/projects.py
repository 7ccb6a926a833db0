"""Writes a project's files, and changes those that steer its containers (see `actor.sh`)."""

import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from tests.scenarios.seeds.cases import Service
from tests.scenarios.seeds.generator import ACTOR

MISSING = {"program": "htpd", "user": "stranger", "bind": "uploads"}
"""The name of the missing thing, by obstacle."""

_SOURCES = {"small": "one\n", "empty": "", "large": "large\n" * 200_000, "directory": "inner\n"}


class Project:
    def __init__(self, directory: Path, services: Sequence[Service], port: int) -> None:
        self.directory, self.name, self.port = directory, directory.name, port
        self.services = {service.name: service for service in services}
        self._control = directory / "control"

    def create(self) -> None:
        self._control.mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("actor.sh"), self._control / "actor")
        (self._control / "events").touch()
        for name, service in self.services.items():
            self.order_exit(name, "0 0")
            self.set_health(name, healthy=service.health in (None, "healthy"))
            if service.quick:
                (self._control / f"{name}.quick").touch()
            if service.obstacle == "crashing":
                (self._control / f"{name}.crashing").touch()
            if service.mounts:
                self._source(name).parent.mkdir(exist_ok=True)
                self._source(name).write_text(_SOURCES[service.source])
        self._write_compose_files()

    def events(self) -> list[str]:
        """Return the lines "SERVICE EVENT" that the containers have recorded."""
        return (self._control / "events").read_text().splitlines()

    def order_exit(self, name: str, order: str) -> None:
        draft = self._control / "draft"  # a container must not read half an order
        draft.write_text(f"{order}\n")
        draft.rename(self._control / f"{name}.exit")

    def set_health(self, name: str, *, healthy: bool) -> None:
        marker = self._control / f"{name}.unhealthy"
        if healthy:
            marker.unlink(missing_ok=True)
        else:
            marker.touch()

    def edit_source(self, name: str) -> None:
        if self.services[name].mounts:
            with self._source(name).open("a") as source:
                source.write("edited\n")

    def repair(self, name: str) -> None:
        match self.services[name].obstacle:
            case "program":
                shutil.copy(self._control / "actor", self._control / MISSING["program"])
            case "bind":
                (self.directory / MISSING["bind"]).mkdir()
            case "user":
                self.services[name] = replace(self.services[name], obstacle=None)
                self._write_compose_files()
            case "crashing":
                self.services[name] = replace(self.services[name], obstacle=None)
                (self._control / f"{name}.crashing").unlink()

    def _source(self, name: str) -> Path:
        path = self.directory / f"{name}.source"
        return path / "inner" if self.services[name].source == "directory" else path

    def _write_compose_files(self) -> None:
        document: dict[str, Any] = {"services": {}}
        for name, service in self.services.items():
            document["services"][name] = self._definition(service)
            if service.mounts:
                document.setdefault(service.mounts, {})[name] = {"file": f"./{name}.source"}
        (self.directory / "compose.yml").write_text(yaml.safe_dump(document))
        (self.directory / "empty.yml").write_text("services:\n  base:\n")
        (self.directory / "settings.yml").write_text("services:\n  base:\n    working_dir: /tmp\n")

    def _definition(self, service: Service) -> dict[str, Any]:
        definition: dict[str, Any] = {
            "image": "scenario",
            "command": [f"/control/{MISSING['program']}" if service.obstacle == "program" else ACTOR],
            "environment": {"SERVICE": service.name, "ON_SIGTERM": service.on_sigterm},
            "volumes": ["./control:/control"],
            "dns": ["127.0.0.1"],  # an unknown name must not be forwarded to the machine's nameserver
            "restart": service.restart,
            "stop_grace_period": "1s" if service.on_sigterm == "ignore" else "20s",
        }
        if service.depends_on:
            definition["depends_on"] = {name: {"condition": how} for name, how in service.depends_on.items()}
        if service.replicas > 1:
            definition["scale"] = service.replicas
        if service.health:
            definition["healthcheck"] = {"test": ["CMD", ACTOR, "health"], "interval": "1s", "retries": 1}
        if service.health == "starting":
            definition["healthcheck"] |= {"start_period": "1h", "start_interval": "1s"}
        if service.publishes:
            definition["ports"] = [f"{self.port}:80"]
        if service.mounts:
            definition[service.mounts] = [{"source": service.name, "target": "/mounted"}]
        if service.extends:
            definition["extends"] = {"file": f"{service.extends}.yml", "service": "base"}
        if service.obstacle == "user":
            definition["user"] = MISSING["user"]
        if service.obstacle == "bind":
            bind = {"type": "bind", "source": f"./{MISSING['bind']}", "target": "/data"}
            definition["volumes"].append(bind | {"bind": {"create_host_path": False}})
        return definition
