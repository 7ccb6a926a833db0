"""The users of one history: they run commands, note what those promise, and look at every view afterwards."""

from __future__ import annotations

import re
from collections.abc import Callable

from pyswarm.generated_values import is_value
from pyswarm.objects import Channel, StackRevision
from pyswarm.rules.revisions import in_progress
from pyswarm.specs import STACK_LABEL
from pyswarm.transport.rpc import Peer
from tests.sim.clock import EPOCH
from tests.sim.stacks.cluster import ADMIN
from tests.sim.stacks.model import NOTICE_DELAY, REPORT, WEB, Model, Promise, require
from tests.sim.stacks.preview_model import PreviewModel
from tests.sim.stacks.project import STACK, Project
from tests.sim.stacks.repository import BranchedRepository
from tests.sim.stacks.terminal import INTERRUPTED, Result, Terminal
from tests.sim.stacks.views import Report, Views

SETTLE = 80.0
"""Seconds between an action and the look at its result."""
_GOES_ON = re.compile(
    r"continue|may (?:not )?have|may still|in progress|background|being rolled back|keeps? (?:re)?trying|as soon as"
)


class Team:
    def __init__(self, terminal: Terminal, features: frozenset[str]) -> None:
        self.terminal, self.cluster, self.outside = terminal, terminal.cluster, terminal.cluster.outside
        self.project = Project(features)
        self.repository = BranchedRepository()
        self.previews = PreviewModel(self.cluster, self.now)
        self.model, self.views = Model(self.outside, self.now), Views(terminal)
        self.reports: dict[str, Report] = {}
        self.user = ADMIN
        self.disturbed = False
        """Whether a fault strikes during the current action."""
        self.sessions: dict[str, str] = {}
        """The user of each session that must be open."""
        self.ended_sessions: set[str] = set()
        self._notices: set[str] = set()
        self._passwords: set[str] = set()
        self._after_error: tuple[str, object] | None = None

    def now(self) -> float:
        return EPOCH + self.terminal.loop.time()

    def record(self, text: str) -> None:
        self.cluster.log.append(f"{self.terminal.loop.time():9.2f}  {text}")

    def peer(self, name: str) -> Peer:
        return next(
            Peer("user", user.id) for user in self.cluster.server.world.cluster.users if user.name == name
        )

    def run(self, command: str, peer: Peer | None = None, input: str = "") -> Result:
        self.record(f"$ pyswarm {command}".replace(str(self.cluster.directory), "."))
        result = self.terminal.run(command, peer or self.user, input)
        self.record(f"  [{result.code}] {result.text}".replace(str(self.cluster.directory), "."))
        self.model.hear(result.text)
        require(
            "end", result.code != INTERRUPTED or command.startswith("stack run"), f"`{command}` never ends"
        )
        final = result.code not in (0, INTERRUPTED) and not _GOES_ON.search(result.text)
        self._after_error = (command, self.settings()) if final else None
        return result

    def must(self, command: str, input: str = "") -> None:
        result = self.run(command, ADMIN, input)
        assert result.code == 0, result.text

    def promise(self, subject: str, command: str, holds: Callable[[], bool]) -> None:
        """Note the effect of a command that has exited with 0. A fault may have undone it for the moment."""
        self.model.promises[subject] = Promise(command, holds)
        if not self.disturbed:
            self.terminal.wait(0.1)  # the last order to stop is on its way to a node
            self.model.check_promises([subject])

    def release_promises(self, *subjects: str) -> None:
        for subject in subjects:
            self.model.promises.pop(subject, None)

    def spec(self, name: str):
        """Return a service's spec, as `service inspect` shows it, or None."""
        return self.settings().get(name)

    def settings(self) -> dict:
        specs = (service.spec for service in self.cluster.server.world.services.values())
        return {spec.name: spec for spec in specs if re.fullmatch(rf"{STACK}_[a-z]+", spec.name)}

    def web_versions(self) -> list[str]:
        """Return the version of each container that gets requests."""
        return [container.version for container in self.outside.serving(WEB) if not container.is_stopping]

    def drained_nodes(self) -> list[str]:
        return [
            id for id, node in self.cluster.server.world.nodes.items() if node.spec.availability != "active"
        ]

    def is_whole(self) -> bool:
        """Whether all nodes are up and active."""
        return not (self.disturbed or self.cluster.lost_nodes() or self.drained_nodes())

    def is_releasing(self, preview: str = "") -> bool:
        """Whether a release of the stack, or of one of its previews, is on its way."""
        server = self.cluster.server
        stack = getattr(self.previews.active().get(preview), "stack", "") if preview else STACK
        source = server.get("git", stack)
        return bool(source and (source.requested or source.preparing or source.trouble)) or any(
            isinstance(obj, StackRevision) and obj.stack == stack and in_progress(obj)
            for obj in server.read(None).objects
        )

    def read_notifications(self, *_: object) -> None:
        channel: Channel | None = self.cluster.server.get("channel", "chat")
        for notice in channel.outbox if channel else ():
            self.previews.notified(notice)
            if notice.id not in self._notices and notice.stack in ("", STACK):
                self._notices.add(notice.id)
                self.record(f"  notification: {notice.title}. {' '.join(notice.body.split())}")
                self.model.notified(notice.topic, notice.title, notice.body)

    def check(self) -> None:
        """Let the cluster settle, and hold all reports against the model."""
        began = self.now()
        self.terminal.wait(SETTLE)
        self.model.forget_idle_services()
        self._look()
        if self.model.has_idle_services() or not self.model.is_data_unchanged():
            self.terminal.wait(NOTICE_DELAY + 1)
            self._look()
        self.model.check_promises(self.model.promises)
        if self._after_error is not None and "git" not in self.project.features:
            command, settings = self._after_error
            require("error", settings == self.settings(), f"a service changed after `{command}` had failed")
        self.previews.check(began)
        self.model.check_data()
        self._check_passwords()
        self._after_error, self.disturbed = None, False

    def _check_passwords(self) -> None:
        """A generated value never changes by itself and is in no output, and an encrypted one arrives decrypted."""
        of_previews = set[str]()
        for task in self.cluster.server.world.tasks.values():
            entries = (entry.partition("=") for entry in task.spec.container.env)
            is_own = task.service_labels.get(STACK_LABEL) == STACK
            (self._passwords if is_own else of_previews).update(
                value for name, _, value in entries if name == "DB_PASSWORD"
            )
        require("password", not self._passwords & of_previews, "a preview has production's password")
        if "encrypted env file" in self.project.features and (web := self.spec(WEB)):
            require(
                "password", "PASSWORD=opensesame" in web.task.container.env, "web lacks the decrypted value"
            )
        expected = int("generated value" in self.project.features)
        require("password", len(self._passwords) == expected, f"tasks have had {sorted(self._passwords)}")
        for password in self._passwords | of_previews:
            require("password", is_value(password), f"a task has {password!r}")
            require("password", not any(password in line for line in self.cluster.log), "an output shows it")

    def _look(self) -> None:
        """Read the views at a moment at which nothing is on its way to the managers."""

        def moment() -> object:
            return self.cluster.server.commits, [container.serves for container in self.outside.containers]

        def is_stopping() -> bool:
            return any(each.serves and each.is_stopping for each in self.outside.containers)

        for _ in range(100):
            before = moment()
            self.terminal.wait(1.5)
            if before == moment() and not is_stopping():
                self.reports = self.views.read()
                self.terminal.wait(0.3)
                if before == moment():
                    break
        else:
            require("rest", False, "the cluster never rests for two seconds")
        self.record("  " + ", ".join(f"{name} {report.state}" for name, report in self.reports.items()))
        job = self.spec(REPORT)
        self.model.check_reports(self.reports, job is not None and job.cron.schedule.startswith("@every"))
