"""The rules of previews, from the guide: they stay apart from production, live as long as stated, and leave nothing.

A preview's database writes the name of its stack as its row, so that row shows wherever its data has gone."""

from collections.abc import Callable, Iterator

from pyswarm.objects import Notice, Preview, kind_of
from pyswarm.specs import STACK_LABEL
from tests.sim.invariants import World
from tests.sim.stacks.cluster import StackCluster
from tests.sim.stacks.model import NOTICE_DELAY, require
from tests.sim.stacks.project import PREVIEW_LIFE, PREVIEW_LIMIT, PREVIEW_PREFIX, STACK


class PreviewModel:
    def __init__(self, cluster: StackCluster, now: Callable[[], float]) -> None:
        self._cluster, self._outside, self._now = cluster, cluster.outside, now
        self.encrypted_env = ""
        """An env file for the previews' own key."""
        self._promised_until: dict[str, float] = {}
        self.gone_after: dict[str, float] = {}
        """Both by the preview's name."""
        self._seen: dict[str, Preview] = {}
        self._ended_at: dict[str, float] = {}
        """Both by the preview's stack."""

    def _record(self):
        return self._cluster.server.get("previews", STACK)

    def active(self) -> dict[str, Preview]:
        record = self._record()
        return {preview.name: preview for preview in record.active} if record else {}

    def has_waiting_branch(self) -> bool:
        record = self._record()
        return bool(record) and any(branch.waiting for branch in record.branches)

    def web_versions(self, name: str) -> list[str]:
        web = f"{preview.stack}_web" if (preview := self.active().get(name)) else ""
        serving = (c for c in self._outside.preview_containers if c.serves and not c.is_stopping)
        return [container.version for container in serving if container.service == web]

    # ------------------------------------------------------------------------------------ what the team has done

    def deployed(self, name: str, began: float, *, is_promised: bool) -> None:
        """Even a deploy that has failed may have postponed the expiry."""
        self.gone_after[name] = self._now() + PREVIEW_LIFE + NOTICE_DELAY
        if is_promised:
            self._promised_until[name] = began + PREVIEW_LIFE

    def release(self, *names: str) -> None:
        """Note that these previews, or all, may go at any time."""
        for name in names or list(self._promised_until):
            self._promised_until.pop(name, None)

    def removed(self, name: str) -> None:
        self.release(name)
        self.gone_after[name] = self._now()

    # ------------------------------------------------------------------------------------ the rules

    def check_commit(self, before: World, after: World) -> None:
        active = self.active()
        require("limit", len(active) <= PREVIEW_LIMIT, f"the stack has the previews {sorted(active)}")
        stacks = {preview.stack: preview for preview in active.values()}
        for stack, preview in stacks.items():
            if stack not in self._seen or self._ended_at.pop(stack, None):  # such as a branch that has waited
                self.deployed(preview.name, self._now(), is_promised=False)
            self._seen[stack] = preview
        for stack in self._seen.keys() - stacks.keys():
            self._ended_at.setdefault(stack, self._now())
        for id, service in after.services.items():
            if (spec := service.spec).name.startswith(PREVIEW_PREFIX) and before.services.get(
                id
            ) is not service:
                is_single = spec.mode.kind.endswith("job") or (spec.mode.kind, spec.mode.replicas) in _SINGLE
                is_plain = not (spec.cron or spec.autoscale or spec.auto_update or spec.endpoint.ports)
                require("isolation", is_single and is_plain, f"{spec.name} runs as in production")
                hosts = [route.host for route in spec.domains]
                require("isolation", all(h.endswith(".try.test") for h in hosts), f"{spec.name} has {hosts}")

    def notified(self, notice: Notice) -> None:
        if PREVIEW_PREFIX in f"{notice.stack} {notice.title}" or "preview" in notice.title:
            if notice.topic == "deploy" and notice.title.endswith("has new warnings"):
                return  # the one message of a failed rollout: see "Warnings of automatic deploys" in the reference
            require("preview notification", notice.level == "success", f"somebody is told {notice.title!r}")
            self._cluster.rules.exercised.add("preview: its deploy is notified")

    def check(self, since: float) -> None:
        """Check a cluster in which no node has come or gone since that time."""
        self.check_promised()
        for name in self.active():
            require("expiry", self.gone_after[name] > since, f"preview {name} is still there")
        self._check_data()
        if not self._cluster.lost_nodes():
            for stack in (stack for stack, ended_at in self._ended_at.items() if ended_at < since + 10.0):
                self.check_gone(stack)

    def check_promised(self) -> None:
        for name, until in self._promised_until.items():
            require("expiry", name in self.active() or until <= self._now(), f"preview {name} has gone early")

    def check_gone(self, stack: str, *, at_once: bool = False) -> None:
        """`at_once` leaves out the shipped files, which the leader collects periodically."""
        if stack in self._ended_at:
            left = [each for each in self._traces(stack) if not (at_once and each.startswith("bundle "))]
            require("leftovers", not left, f"the removed preview {stack} has left {left}")
            self._cluster.rules.exercised.add("preview: a removed one leaves nothing")

    def _traces(self, stack: str) -> Iterator[str]:
        for obj in self._cluster.server.read(None).objects:
            text = repr(obj)
            is_named = any(f"{stack}{end}" in text for end in "'_/")
            if is_named and kind_of(obj) not in ("channel", "incident"):  # they hold messages
                yield f"{kind_of(obj)} {obj.id}: {text[max(text.find(stack) - 60, 0) :][:120]}"
        for node, disk in self._outside.storage.disks.items():
            own = (name for name, rows in disk.items() if stack in rows or name.startswith(f"{stack}_"))
            yield from (f"volume {name} on {node}" for name in own)
        for container in self._outside.preview_containers:
            if container.runs and container.stack == stack:
                yield f"a container of {container.service}"

    def _check_data(self) -> None:
        storage, volumes = self._outside.storage, self._cluster.server.world.volumes.values()
        for container in self._outside.preview_containers:
            rows = {row for rows in container.content().values() for row in rows} if container.runs else set()
            require("isolation", rows <= {container.stack}, f"{container.service} reads the rows {rows}")
        for container in filter(lambda container: container.runs, self._outside.containers):
            rows = {row for rows in container.content().values() for row in rows}
            require("isolation", not rows & self._seen.keys(), f"{container.service} reads the rows {rows}")
        for snapshot in storage.snapshots:
            is_own = snapshot.volume.startswith(PREVIEW_PREFIX) or self._seen.keys() & set(snapshot.rows)
            require("preview backup", not is_own, f"{snapshot.volume} of a preview is backed up")
        replicas = {name for agent in self._cluster.agents.values() for name in agent.volumes.replicas}
        for spec in (volume.spec for volume in volumes if volume.spec.name in replicas):
            is_own = spec.labels.get(STACK_LABEL, "").startswith(PREVIEW_PREFIX)
            require("preview backup", not is_own, f"{spec.name} of a preview has a copy")


_SINGLE = (("replicated", 0), ("replicated", 1))
