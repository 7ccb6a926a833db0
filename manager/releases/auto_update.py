"""Image auto-update, similar to Watchtower: updates services that have `auto_update` when their image tag points to a
new digest. Runs on the leader. Each update is a revision of the stack, and is rolled back if it fails.

The time of the last check is not stored, so a new leader checks every tag immediately."""

import asyncio
import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from manager import risks
from manager.auth.rbac import Access
from manager.auth.readers import Reader
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.core.state import Changed, View
from manager.images.lookup import Images
from manager.releases import deploys, order, retries, unattended
from manager.releases.contents import services_of
from manager.releases.digests import choose_digests, image_of, mention_newer_image, read_candidate, tag_of
from manager.releases.rejected_images import SKIPPED, find_fallbacks, tracked_services, watch_of
from manager.services.desired import changed_service
from pyswarm.api import DeployRequest, Release
from pyswarm.errors import Conflict, PyswarmError, Unavailable, Unconfirmed, accept_flags
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import GitSource, Grant, ImageWatch, Service, StackRevision
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.specs import ServiceSpec
from pyswarm.status.phrases import phrase
from pyswarm.status.risks import require_accepted

log = logging.getLogger(__name__)

RETRY_DELAY, SILENT_RETRIES = 60.0, 2
"""A failed check is repeated after at most `RETRY_DELAY` seconds. Its error is shown after `SILENT_RETRIES` retries."""
MIN_ROUND_INTERVAL = 1.0
"""The minimum number of seconds between two rounds of checks."""
MAX_CHECKS = 16
"""The most stacks whose tags are checked at the same time."""


class _Skip(NamedTuple):
    """Why a service does not get its tag's newest digest."""

    text: str
    has_failed: bool = False
    """Whether the digest was deployed and has failed, which its revision has reported."""


def _watched(view: View) -> list[Service]:
    return [
        s for s in view.services() if s.spec.auto_update and recorded_stack(s.spec) and not s.pending_delete
    ]


def _companions(view: View, stack: str, watched: Sequence[Service]) -> list[Service]:
    """Return the services without `auto_update` that run the image of a watched one, such as its migration step."""
    pinned = order.of_stack(view, stack).pinned_in_files
    others = [s for s in services_of(view, stack) if not s.spec.auto_update and s.spec.name not in pinned]
    return [other for other in others if any(_takes_along(view, service, other) for service in watched)]


def _takes_along(view: View, watched: Service, other: Service) -> bool:
    if image_of(watched.spec) != image_of(other.spec):
        return False
    # An operator who may set `auto_update` on one service must not thereby change a more privileged one.
    for grant in (Grant(role="operator", stack=recorded_stack(watched.spec)), Grant(role="operator")):
        operator = Access(grants=(grant,))
        if operator.may_replace_image(view, watched) and not operator.may_replace_image(view, other):
            return False
    return True


def _awaits_retry(view: View, stack: str, now: float) -> bool:
    """Return whether an outage has stopped the stack's last deploy too recently for another attempt."""
    attempts = [revision for revision in view.revisions(stack) if not revision.automatic]
    retry_at = retries.retry_time(attempts[-1]) if attempts else None
    return retry_at is not None and now < retry_at


def _outdated(view: View) -> tuple[list[ImageWatch], list[ImageWatch]]:
    """Return the records to store, and those whose service no longer exists. Only a watched service has an error."""
    wanted = {w.id: replace(w, trouble="") for w in view.all(ImageWatch) if view.get(Service, w.id)}
    stacks = {recorded_stack(service.spec) for service in _watched(view)}
    for stack in sorted(stacks | {source.id for source in view.all(GitSource)}):
        wanted |= {service.id: watch_of(view, service) for service in tracked_services(view, stack)}
    changed = [each for id, each in wanted.items() if each != (view.get(ImageWatch, id) or ImageWatch(id=id))]
    return changed, [each for each in view.all(ImageWatch) if view.get(Service, each.id) is None]


def _refresh_records(tx: Transaction) -> None:
    changed, removed = _outdated(tx.view)
    for watch in changed:
        tx.put(watch)
    for watch in removed:
        tx.delete(watch)


def _checkable(view: View) -> list[Service]:
    """Return the services whose stack is not in the middle of a deploy."""
    return [s for s in _watched(view) if not any(map(in_progress, view.revisions(recorded_stack(s.spec))))]


@dataclass(eq=False)
class ImageUpdater:
    controller: Controller
    factory: ObjectFactory
    clock: Clock
    images: Images
    _changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _checked: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By service id: the monotonic time of the last check."""
    _failures: dict[str, int] = field(init=False, default_factory=dict[str, int])

    async def run(self) -> None:
        with self.controller.on_change(_affects_updates, self._changed.set):
            while True:
                self._changed.clear()
                try:
                    wait = await self._round()
                except (Unavailable, Conflict) as error:
                    log.warning("could not save the result of checking for new images: %s", error)
                    wait = RETRY_DELAY
                except Exception:  # an unexpected response from a registry must not stop the leader
                    log.exception("checking for new images failed unexpectedly")
                    wait = RETRY_DELAY
                await asyncio.sleep(MIN_ROUND_INTERVAL)
                await within(
                    max(0.0, wait - MIN_ROUND_INTERVAL) if wait < math.inf else None, self._changed.wait()
                )

    def _due_at(self, service: Service) -> float:
        every = service.spec.auto_update or RETRY_DELAY
        retrying = 0 < self._failures.get(service.id, 0) <= SILENT_RETRIES
        return self._checked.get(service.id, -math.inf) + (min(every, RETRY_DELAY) if retrying else every)

    async def _round(self) -> float:
        """Check for a new image for each service whose check is due. Returns the seconds until the next check
        is due."""
        if any(await self.controller.read(_outdated)):
            await self.controller.submit(_refresh_records)
        watched, services = await self.controller.read(
            lambda view: ({s.id for s in _watched(view)}, _checkable(view))
        )
        self._checked = {id: at for id, at in self._checked.items() if id in watched}
        self._failures = {id: count for id, count in self._failures.items() if id in watched}
        now, stacks = self.clock.monotonic(), dict[str, list[Service]]()
        # A stack's users of a tag are due together, so that none gets ahead of another's `pre_deploy`.
        due = {(recorded_stack(s.spec), tag_of(image_of(s.spec))) for s in services if self._due_at(s) <= now}
        for service in services:
            if (recorded_stack(service.spec), tag_of(image_of(service.spec))) in due:
                self._checked[service.id] = now
                stacks.setdefault(recorded_stack(service.spec), []).append(service)
        semaphore = asyncio.Semaphore(MAX_CHECKS)

        async def check_limited(stack: str) -> None:
            async with semaphore:
                await self._check(stack, stacks[stack])

        await asyncio.gather(*map(check_limited, stacks))
        return min(map(self._due_at, services), default=math.inf) - self.clock.monotonic()

    async def _check(self, stack: str, services: Sequence[Service]) -> None:
        """Update each of the stack's `services` whose image tag points to a new digest. All of them are updated in one
        deploy, so that services with the same image run the same version."""
        errors, moved = {service.id: "" for service in services}, list[tuple[Service, ServiceSpec]]()
        companions = await self.controller.read(lambda view: _companions(view, stack, services))
        by_tag = group_by([*services, *companions], lambda service: tag_of(image_of(service.spec)))
        for _, users in sorted(by_tag.items()):
            try:
                specs = await self.images.newest([service.spec for service in users])
            except PyswarmError as error:
                errors |= {service.id: str(error) for service in users}
            else:
                moved += [(s, spec) for s, spec in zip(users, specs, strict=True) if spec != s.spec]
        skipped: dict[str, _Skip] = {}
        try:
            if moved:
                equivalents = await self.images.find_equivalents([spec for _, spec in moved])
                skipped = await self.controller.submit(partial(self._update, stack, moved, equivalents))
        except PyswarmError as error:
            errors |= {service.id: str(error) for service, _ in moved}
        for service in services:
            error, has_failed = skipped.get(service.id, _Skip(errors[service.id]))
            # The record keeps no references, and all the stack's viewers read it.
            error = Reader.of_stacks(self.controller.state.view, [stack]).render(error)
            await self._note_result(stack, service.id, error, skips_newest=has_failed)

    async def _note_result(self, stack: str, id: str, error: str, *, skips_newest: bool) -> None:
        """Store or clear the error of a service's check, unless it is still being retried in silence."""
        self._failures[id] = self._failures.get(id, 0) + 1 if error else 0
        stored = await self.controller.read(lambda view: view.get(ImageWatch, id))
        if (
            error[:1000] != (stored.trouble if stored else "")
            and not 0 < self._failures[id] <= SILENT_RETRIES
        ):
            level = logging.WARNING if error else logging.INFO
            log.log(level, "image updates of service %s of stack %s: %s", id, stack, error or "resumed")
            await self.controller.submit(partial(_record_error, id, error[:1000], skips_newest=skips_newest))

    def _update(
        self,
        stack: str,
        moved: Sequence[tuple[Service, ServiceSpec]],
        equivalents: Mapping[str, str],
        tx: Transaction,
    ) -> dict[str, _Skip]:
        """Deploy the new digests. Returns, by service id, why one is skipped."""
        current = {service.id: service.spec for service in services_of(tx.view, stack)}
        is_deploying = any(map(in_progress, tx.view.revisions(stack)))
        if is_deploying or any(current.get(seen.id) != seen.spec for seen, _ in moved):
            for seen, _ in moved:  # one was changed during the check, and the others must not go ahead
                self._checked.pop(seen.id, None)
            return {}
        newest = [spec for _, spec in moved]
        candidates = [read_candidate(tx.view, spec) for spec in newest]
        choices = choose_digests(candidates, find_fallbacks(tx.view, stack, newest), equivalents)
        specs = [spec for spec in newest if choices[spec.name].why == "newest"]
        refusals = _find_refusals(tx, self.factory, specs)
        specs = [spec for spec in specs if tag_of(image_of(spec)) not in refusals]
        if specs and not _awaits_retry(tx.view, stack, tx.now):
            message = f"Update {', '.join(sorted({tag_of(image_of(spec)) for spec in specs}))}"
            request = DeployRequest(
                stack=stack,
                services=tuple(specs),
                release=Release(trigger="image", message=message, atomic=True),
            )
            response = deploys.deploy(tx, self.factory, request, Access())
            require_accepted(response.all_risks, ())  # the images may have a risk together
            mentions = [mention_newer_image(spec) for spec in newest if choices[spec.name].why == "database"]
            unattended.record_image_update(tx, replace(response, warnings=(*response.warnings, *mentions)))
        unattended.record_refusals(tx, stack, refusals.values())
        skipped: dict[str, _Skip] = {}
        for seen, spec in moved:
            if choices[spec.name].why == "rejected":
                skipped[seen.id] = _Skip(SKIPPED.format(image_of(spec)), has_failed=True)
            elif refusal := refusals.get(tag_of(image_of(spec))):
                skipped[seen.id] = _Skip(refusal)
        return skipped


def _find_refusals(tx: Transaction, factory: ObjectFactory, specs: Sequence[ServiceSpec]) -> dict[str, str]:
    """Return, by tag, why its new digest would harm data. The stack's other tags are still followed."""
    refusals: dict[str, str] = {}
    for spec in specs:
        service, mark = tx.view.service_named(spec.name), len(tx.changes)
        assert service is not None
        changed_service(tx, service, spec)
        try:
            require_accepted(risks.find(Staged(tx, factory)), ())
        except Unconfirmed as error:
            tag = tag_of(image_of(spec))
            command = f"pyswarm service update {accept_flags(error.names)} --image {tag} {spec.name}"
            refusals[tag] = phrase("{}\nTo update it anyway, run `{}`", error, command)
        tx.undo(mark)
    return refusals


def _record_error(id: str, error: str, tx: Transaction, *, skips_newest: bool) -> None:
    tx.put(
        replace(tx.view.get(ImageWatch, id) or ImageWatch(id=id), trouble=error, skips_newest=skips_newest)
    )


def _affects_updates(change: Changed) -> bool:
    return isinstance(change.obj, StackRevision) or (
        isinstance(change.obj, Service) and bool(change.obj.spec.auto_update)
    )
