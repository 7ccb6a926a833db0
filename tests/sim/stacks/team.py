"""The users of one history: they run commands, note what those promise, and look at every view afterwards."""

import re
from collections.abc import Callable
from enum import Enum, auto

from pyswarm.errors import accept_flags
from pyswarm.objects import Channel, StackRevision, Volume
from pyswarm.rules.stacks.generated_values import is_value
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.rules.volumes.kept_data import is_kept, without_kept
from pyswarm.specs import STACK_LABEL
from pyswarm.status.risks import RISK_NAMES
from pyswarm.transport.rpc import Peer
from tests.sim.clock import EPOCH
from tests.sim.stacks import coverage
from tests.sim.stacks.cluster import ADMIN
from tests.sim.stacks.data_model import DataModel
from tests.sim.stacks.model import NOTICE_DELAY, REPORT, WEB, Model, Promise, require
from tests.sim.stacks.omission_model import OmissionModel
from tests.sim.stacks.preview_model import PreviewModel
from tests.sim.stacks.project import STACK, Project
from tests.sim.stacks.reach_model import ReachModel
from tests.sim.stacks.recovery_model import RecoveryModel
from tests.sim.stacks.repository import BranchedRepository
from tests.sim.stacks.terminal import INTERRUPTED, KILLED, Result, Terminal
from tests.sim.stacks.undo_model import UndoModel
from tests.sim.stacks.views import Report, Views

SETTLE = 80.0
"""Seconds between an action and the look at its result."""
_GOES_ON = re.compile(
    r"continue|may (?:not )?have|may still|in progress|background|being rolled back|keeps? (?:re)?trying|as soon as"
    r"|managers finish|either its old or"
)


class Answer(Enum):
    """What a user does after a refusal."""

    ACCEPT = auto()
    """Repeats the command as the refusal advises."""
    ACCEPT_OTHERS = auto()
    """Repeats it with the names of all risks but one of the refusal's."""
    GIVE_UP = auto()


def _with_flags(command: str, flags: str) -> str:
    own, separator, arguments = command.partition(" -- ")
    return f"{own} {flags}{separator}{arguments}"


class Team:
    def __init__(self, terminal: Terminal, features: frozenset[str]) -> None:
        self.terminal, self.cluster, self.outside = terminal, terminal.cluster, terminal.cluster.outside
        self.project = Project(features, replicas=1 if "quiet site" in features else 2)
        self.data = DataModel(self.outside, features)
        self.reach = ReachModel(self.cluster.rules.exercised)
        self.recovery = RecoveryModel(self.cluster, self.now)
        self.undo = UndoModel(terminal)
        self.omissions = OmissionModel()
        self.repository = BranchedRepository()
        self.previews = PreviewModel(self.cluster, self.now)
        self.model, self.views = Model(self.outside, self.now), Views(terminal)
        self.reports: dict[str, Report] = {}
        self.user = ADMIN
        self.answer = Answer.ACCEPT
        self.disturbed = False
        """Whether a fault, Ctrl-C or another command strikes during the current action."""
        self.overlapped = False
        """Whether that is another command."""
        self._after_interrupt: tuple[str, object] | None = None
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
        """Run a command, and answer its refusal, if any."""
        result = self._run_once(command, peer, input)
        if not result.refused or self.answer is Answer.GIVE_UP:
            return result
        if self.answer is Answer.ACCEPT:
            accepted = result.refused
        else:
            accepted = [",".join(sorted(RISK_NAMES - {result.refused[0]}))]
        command = _with_flags(command, accept_flags(accepted))
        result = self._run_once(command, peer, input)
        is_stuck = result.refused and set(result.refused) <= set(accepted)
        require("refusal", not is_stuck, f"`{command}` was advised, and is refused: {result.text}")
        return result

    def _run_once(self, command: str, peer: Peer | None, input: str) -> Result:
        self.record(f"$ pyswarm {command}".replace(str(self.cluster.directory), "."))
        self.cluster.rules.exercised.update(coverage.parse_usage(command))
        world, was_busy, was_releasing = self.cluster.server.world, self._is_busy(), self.is_releasing()
        world.reassigning = command.startswith("volume update")
        result = self.terminal.run(command, peer or self.user, input)
        world.reassigning = False
        self.record(f"  [{result.code}] {result.text}".replace(str(self.cluster.directory), "."))
        if result.refused:
            require("refusal", not result.changed, f"`{command}` changes {sorted(result.changed)}")
            self.cluster.rules.exercised.update(f"refusal: {name}" for name in result.refused)
        else:  # a refusal excuses no loss or opening
            self.data.hear(result.text)
            if "git" not in command or "--accept" in command:  # a commit must ask by itself
                self.reach.hear(result.text)
            self.data.note_command(command)
            self.recovery.note_command(command, result.text)
        require("end", not result.is_overdue or command.startswith("stack run"), f"`{command}` never ends")
        is_final = (
            result.code not in (0, KILLED)
            and not _GOES_ON.search(result.text)
            and not (self.overlapped or was_releasing)
        )
        is_interrupted = result.code == INTERRUPTED
        self._after_error = (command, self.settings()) if is_final and not is_interrupted else None
        self._after_interrupt = (
            (command, self._outline()) if is_final and is_interrupted and not was_busy else None
        )
        return result

    def _is_busy(self) -> bool:
        """Whether something may change without a further command."""
        is_moving = any(volume.move for volume in self.own_volumes())
        return bool(is_moving or self.cluster.lost_nodes() or self.is_releasing())

    def _outline(self) -> object:
        """Return what only a command changes: the versions that run, and the data that the volumes have."""
        homes = {volume.spec.name: volume.node_id for volume in self.own_volumes() if not volume.is_scratch}
        return (
            {v for v in self.web_versions() if v.startswith("good")},
            homes,
            self.outside.storage.replacements,
        )

    def own_volumes(self) -> list[Volume]:
        volumes = without_kept(self.cluster.server.world.volumes.values())
        return [volume for volume in volumes if volume.spec.labels.get(STACK_LABEL) == STACK]

    def kept_volumes(self) -> list[Volume]:
        """Return the records of the restore points on the nodes."""
        return [volume for volume in self.cluster.server.world.volumes.values() if is_kept(volume)]

    def must(self, command: str, input: str = "") -> None:
        result = self.run(command, ADMIN, input)
        assert result.code == 0, result.text

    def promise(self, subject: str, command: str, holds: Callable[[], bool]) -> None:
        """Note the effect of a command that has exited with 0. A fault may have undone it for the moment."""
        if self.overlapped:  # the other command may have had the last word
            return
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
        specs = (
            service.spec
            for service in self.cluster.server.world.services.values()
            if not service.pending_delete
        )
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
        self.model.observe_clients()
        channel: Channel | None = self.cluster.server.get("channel", "chat")
        for notice in channel.outbox if channel else ():
            self.previews.notified(notice)
            if notice.id not in self._notices and notice.stack in ("", STACK):
                self._notices.add(notice.id)
                self.record(f"  notification: {notice.title}. {' '.join(notice.body.split())}")
                self.data.hear(f"{notice.title} {notice.body}")
                if self.reach.commit_changes_domains:
                    self.reach.hear(notice.body)
                self.model.notified(notice.topic, notice.title, notice.body)

    def check(self) -> None:
        """Let the cluster settle, and hold all reports against the model."""
        began = self.now()
        self.terminal.wait(SETTLE)
        self.model.forget_idle_services()
        self._look()
        if self.model.has_idle_services() or self._is_data_changing():
            self.terminal.wait(NOTICE_DELAY + 1)
            self._look()
        self.model.check_promises(self.model.promises)
        if self._after_error is not None and "git" not in self.project.features:
            command, settings = self._after_error
            require("error", settings == self.settings(), f"a service changed after `{command}` had failed")
        if self._after_interrupt is not None:
            command, outline = self._after_interrupt
            require("interrupt", outline == self._outline(), f"`{command}` goes on after Ctrl-C, in silence")
        self.omissions.check()
        self.reach.check()
        self.reach.check_tables(sorted(self.cluster.agents.keys() - self.cluster.lost_nodes()))
        self.previews.check(began)
        self.undo.check(self.user)
        self.data.check()
        self.recovery.check_files()
        if self.outside.storage.snapshots:
            self.data.check_protection(self.views.read_protection())
        self._check_passwords()
        self._after_error = self._after_interrupt = None

    def _is_data_changing(self) -> bool:
        return bool(self.outside.storage.failovers) or any(volume.move for volume in self.own_volumes())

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
        for report in self.reports.values():
            self.data.hear(report.why)
        job = self.spec(REPORT)
        self.model.check_reports(self.reports, job is not None and job.cron.schedule.startswith("@every"))
