"""What users asked for, and what really happened to a stack. None of it uses the product's decisions."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Literal

from pyswarm.objects import Config, Object, Service, StackRevision, Task, TaskState
from pyswarm.specs import ContainerSpec
from tests.sim.releases.project import Project, crashes, image_name


def now() -> float:
    return asyncio.get_running_loop().time()


@dataclass(frozen=True, slots=True)
class Version:
    """What a service's containers get."""

    image: str
    variables: frozenset[str] = frozenset()
    config: str = ""

    @property
    def works(self) -> bool:
        return not crashes(self.image)

    def __repr__(self) -> str:
        return " ".join(filter(None, (self.image, self.config, *sorted(self.variables))))


@dataclass(frozen=True, slots=True)
class Specs:
    """A stack's desired state, by service."""

    versions: Mapping[str, Version] = field(default_factory=dict[str, Version])
    replicas: Mapping[str, int] = field(default_factory=dict[str, int])


@dataclass(slots=True, eq=False)
class Request:
    """A user's command, or an automatic action. `undo` is an automatic rollback."""

    kind: Literal["deploy", "git", "image", "edit", "scale", "rollback", "undo", "cancel", "resume"]
    user: str = ""
    project: Project | None = None
    commit: str = ""
    api_images: set[str] = field(default_factory=set[str])
    """The images that the tag of `api` has named since the request began."""
    atomic: bool = False
    timeout: float | None = None
    service: str = ""
    number: int = 0
    """The revision that a rollback names."""
    started_at: float = field(default_factory=now)
    ended_at: float = 0.0
    revision: int = 0
    """The revision with which the managers answered."""
    result: Literal["running", "succeeded", "failed", "disconnected"] = "running"


@dataclass(slots=True, eq=False)
class Step:
    """One change of a stack's desired state. Scaling has no `release`."""

    request: Request | None
    release: Release | None
    before: Specs
    after: Specs
    at: float = field(default_factory=now)

    @property
    def changed(self) -> set[str]:
        return _different(self.before.versions, self.after.versions)

    @property
    def scaled(self) -> set[str]:
        return _different(self.before.replicas, self.after.replicas)


def _different(before: Mapping[str, object], after: Mapping[str, object]) -> set[str]:
    return {name for name in (*before, *after) if before.get(name) != after.get(name)}


@dataclass(slots=True, eq=False)
class Release:
    request: Request
    record: StackRevision
    """What the stack's history says about it."""
    step: Step | None = None
    cancelled: bool = False
    accepted_at: float = field(default_factory=now)

    def __str__(self) -> str:
        return f"revision {self.record.number} of {self.record.stack} ({self.request.kind})"


class StackModel:
    """Follows the store's commits for one stack. Unlike the stack's history, it forgets nothing."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.specs = Specs()
        self.requests: list[Request] = []
        self.releases: dict[int, Release] = {}
        self.steps: list[Step] = []
        self.started: set[Version] = set()
        """The versions of which a container has run."""
        self._configs: dict[str, str] = {}

    def observe(self, written: Sequence[Object]) -> tuple[Step | None, list[Release]]:
        """Take in one commit. Returns its change of the desired state, and the releases that it ended."""
        self._configs |= {obj.id: obj.spec.data.decode() for obj in written if isinstance(obj, Config)}
        for task in (obj for obj in written if isinstance(obj, Task)):
            if task.status.state == TaskState.RUNNING and self._service(task.service_name):
                self.started.add(self.version_of(task.spec.container))
        records = [obj for obj in written if isinstance(obj, StackRevision) and obj.stack == self.name]
        applied, ended = self._note_records(sorted(records, key=lambda record: record.number))
        before, self.specs = self.specs, self._specs_after(written)
        if applied is None and before == self.specs:
            return None, ended
        step = Step(
            applied.request if applied else self._running("edit", "scale"), applied, before, self.specs
        )
        if applied is not None:
            applied.step = step
        self.steps.append(step)
        return step, ended

    def version_of(self, container: ContainerSpec) -> Version:
        config = "".join(self._configs[file.source_id] for file in container.configs)
        return Version(image_name(container.image), frozenset(container.env), config)

    def with_interrupted(self, release: Release) -> list[Release]:
        """Return the release, after the unfinished rollouts that it took over and the failed ones that it repeats."""
        chain = [release]
        for earlier in reversed(self.releases.values()):
            if earlier.record.number < release.record.number and earlier.step is not None:
                repeated = earlier.record.state == "failed" and chain[0].step.after == chain[0].step.before
                if earlier.record.state != "superseded" and not repeated:
                    break
                chain.insert(0, earlier)
        return chain

    def repeated_deploy(self, release: Release) -> Release | None:
        """Return the previous deploy, if it did not succeed and this one asks for the same versions."""
        deploys = [step for step in self.steps if step.request.kind in ("deploy", "git")]
        for previous, step in pairwise(deploys):
            if step is release.step and previous.after.versions == step.after.versions:
                return previous.release if previous.release.record.state != "succeeded" else None
        return None

    def _service(self, full_name: str) -> str:
        """Return the short name of one of the stack's services, or "" for any other service and for jobs."""
        return {f"{self.name}_web": "web", f"{self.name}_api": "api"}.get(full_name, "")

    def _specs_after(self, written: Sequence[Object]) -> Specs:
        versions, replicas = dict(self.specs.versions), dict(self.specs.replicas)
        for service in (obj for obj in written if isinstance(obj, Service)):
            if name := self._service(service.spec.name):
                versions[name] = self.version_of(service.spec.task.container)
                replicas[name] = service.spec.mode.replicas
                if service.pending_delete:
                    del versions[name], replicas[name]
        return Specs(versions, replicas)

    def _note_records(self, records: Sequence[StackRevision]) -> tuple[Release | None, list[Release]]:
        applied, ended = None, list[Release]()
        for record in records:
            known = self.releases.get(record.number)
            release = self.releases[record.number] = known or Release(self._request_of(record), record)
            if record.finished_at and not (known and known.record.finished_at):
                ended.append(release)
                release.cancelled = self._running("cancel") is not None
            release.record = record
            if record.applied_at and release.step is None:
                applied = release
        return applied, ended

    def _request_of(self, record: StackRevision) -> Request:
        if any(release.record.rolled_back_by == record.number for release in self.releases.values()):
            return Request("undo")
        if record.trigger == "image":
            return Request("image", atomic=True)
        for request in reversed(self.requests):
            if request.kind == "git" if record.trigger == "git" else request.user == record.author:
                return request
        raise AssertionError(f"nobody asked for revision {record.number} of {self.name} ({record.trigger})")

    def _running(self, *kinds: str) -> Request | None:
        running = (request for request in self.requests if request.result == "running")
        return next((request for request in running if request.kind in kinds), None)
