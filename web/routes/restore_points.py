"""List the times to which a stack can return, and restore or copy it from the plans of the command line."""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from datetime import timedelta, timezone, tzinfo
from functools import partial
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from aiohttp import web

from pyswarm.api import CopyStackRequest, PlanRestoreRequest
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import Reason
from pyswarm.operations.backups import restore_wording as wording
from pyswarm.operations.backups.stack_restore import (
    find_restore_risks,
    plan_restore,
    restore_stack,
)
from pyswarm.operations.copies import wording as copy_wording
from pyswarm.operations.copies.temporary import copy_stack, plan_copy
from pyswarm.operations.volumes.events import Event, Notice, OnEvent
from pyswarm.plumbing.concurrency import Background, until_first
from pyswarm.rules.backups.times import format_time, parse_time
from pyswarm.status.risks import is_refusing, name_refusing, risk_id, risk_name
from pyswarm.transport.consent import Consent
from web.forms import Form
from web.request import Call, Route, Socket, json_response, read_object
from web.routes.backups import PROGRESS_PERIOD

log = logging.getLogger(__name__)

RESTORES = web.AppKey("restores", Background)


async def running_restores(app: web.Application) -> AsyncIterator[None]:
    """An aiohttp cleanup context that owns the restores. Stopping the server interrupts them as Ctrl-C would."""
    app[RESTORES] = restores = Background()
    yield
    await restores.end()


def _read_zone(call: Call) -> tzinfo:
    """Return the browser's `zone` or, if this machine does not know that name, its present `offset` in minutes."""
    with suppress(ZoneInfoNotFoundError, ValueError, OSError):
        return ZoneInfo(call.text("zone"))
    try:
        return timezone(timedelta(minutes=int(call.text("offset") or 0)))
    except ValueError, OverflowError:
        raise Invalid("offset must be the minutes by which the time zone is ahead of UTC") from None


async def points(call: Call) -> web.StreamResponse:
    """Return what `pyswarm stack backups` lists. A log's range has no `id`, and its time is that of its end."""
    zone, listing = _read_zone(call), await call.client.restore_points(call.part("name"))
    titles = wording.name_volumes(await call.client.volumes())
    entries = [
        {
            "id": point.id,
            "kind": wording.describe_kind(point),
            "at": point.at,
            "time": format_time(point.at, zone),
            "revision": point.revision,
            "notes": wording.describe_restore_point(point),
            "place": point.place,
            "expiry": wording.describe_expiry(point, zone),
        }
        for point in listing.restore_points
    ]
    entries += [
        {
            "kind": "log",
            "at": span.end,
            "time": format_time(span.end, zone),
            "volume": titles.get(span.volume, span.volume),
            "notes": wording.describe_range(span, zone),
        }
        for span in wording.select_ranges(listing)
    ]
    return json_response({"points": entries, "warnings": wording.list_warnings(listing)})


async def removed_stacks(call: Call) -> web.StreamResponse:
    listing = await call.client.restore_points("")
    return json_response([{"name": point.stack, "at": point.at} for point in listing.restore_points])


@dataclass(slots=True)
class _Progress:
    step: str = ""
    notices: list[str] = field(default_factory=list[str])

    def note(self, event: Event) -> None:
        if isinstance(event, Notice):
            self.notices.append(event.text)
        else:
            self.step = f"{event} {event.amount}".rstrip()


async def restore(call: Call) -> web.StreamResponse:
    """Send the `plan` for a `point`, a time (`at`) or `undo`. Carry it out once the browser answers with the names of
    the `accepted` risks, and send the `progress` and the `outcome`.

    The plan lives only in this connection, so it cannot be changed or run twice."""
    async with call.socket() as socket:
        zone = _read_zone(call)
        request = _read_request(call, zone)
        plan = await plan_restore(call.client, request)
        risks = await find_restore_risks(call.client, plan)
        text = wording.describe_plan(plan, request.at, call.clock.now(), zone)
        warnings = [*plan.warnings, *(risk.text for risk in risks if not is_refusing(risk))]
        await socket.send_json(
            {"plan": {**asdict(text), "warnings": warnings, "risks": _group_refusing(risks)}}
        )

        names = Form(read_object(await anext(aiter(socket)))).texts("accepted")
        # A risk that has arisen since is not accepted, even under the same name.
        accepted = tuple(risk_id(risk) for risk in risks if risk_name(risk.code) in names)
        client = call.client.with_consent(Consent(lambda _: None, accepted=accepted))
        restored = await _follow(
            call, socket, f"restoring {plan.stack}", partial(restore_stack, client, plan)
        )
        outcome = {
            "text": wording.describe_outcome(plan, zone),
            "notes": list(map(str, restored.beyond_undo)),
            "can_undo": bool(restored.way_back),
        }
        await socket.send_json({"outcome": outcome})
    return socket.response


def _read_request(call: Call, zone: tzinfo) -> PlanRestoreRequest:
    only, excluded = tuple(call.text("only").split()), tuple(call.text("except").split())
    request = PlanRestoreRequest(stack=call.part("name"), only=only, excluded=excluded)
    if call.text("undo"):
        return replace(request, goal="undo")
    if point := call.text("point"):
        return replace(request, point=point)
    return replace(request, at=parse_time(call.text("at"), call.clock.now(), zone))


def _group_refusing(risks: Sequence[Reason]) -> dict[str, list[str]]:
    """Return the texts of the risks that need an acceptance, by the name that `--accept` takes."""
    return {
        name: [risk.text for risk in risks if risk_name(risk.code) == name] for name in name_refusing(risks)
    }


async def copy(call: Call) -> web.StreamResponse:
    """Like `restore`, for a temporary `copy` of the stack as it was `at` a time."""
    async with call.socket() as socket:
        zone, name, original = _read_zone(call), call.text("copy"), call.part("name")
        request = CopyStackRequest(
            stack=name,
            original=original,
            at=parse_time(call.text("at"), call.clock.now(), zone),
            only=tuple(call.text("only").split()),
            excluded=tuple(call.text("except").split()),
            skips_scrub=bool(call.text("no-scrub")),
        )
        plan = await plan_copy(call.client, request)
        goal = f"{name}, {copy_wording.describe_time(plan, zone)}"
        details = list(copy_wording.describe_details(plan, request, zone))
        await socket.send_json(
            {"plan": {"goal": goal, "rows": [], "details": details, "warnings": [], "risks": {}}}
        )
        await anext(aiter(socket))
        await _follow(call, socket, f"copying {original}", partial(copy_stack, call.client, request, plan))
        advice = list(copy_wording.advise(plan, name))
        await socket.send_json(
            {"outcome": {"text": f"{name} is a copy of {original}", "notes": [], "advice": advice}}
        )
    return socket.response


async def _follow[T](call: Call, socket: Socket, title: str, work: Callable[[OnEvent], Awaitable[T]]) -> T:
    """Send the work's progress. It outlasts the connection: a closed tab must not leave it half done."""
    progress = _Progress()

    async def carry_out() -> T:
        try:
            return await work(progress.note)
        except PyswarmError as error:  # the browser may have left
            log.warning("%s failed: %s", title, error)
            raise

    running = call.request.app[RESTORES].start(carry_out(), title)
    while not running.done():
        await until_first(running, timeout=PROGRESS_PERIOD)
        await socket.send_json({"progress": asdict(progress)})
    return running.result()


ROUTES = (
    Route("GET", "/api/removed-stacks", removed_stacks),
    Route("GET", "/api/stacks/{name}/restore-points", points),
    Route("GET", "/api/stacks/{name}/restore", restore, needs="operator"),
    Route("GET", "/api/stacks/{name}/copy", copy, needs="deployer"),
)
