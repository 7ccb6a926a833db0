"""Set up backups, list a volume's, and back up or restore with progress."""

from collections.abc import Callable, Coroutine

from aiohttp import web

from pyswarm.api import SetUpBackupsRequest
from pyswarm.errors import Invalid
from pyswarm.objects import Volume
from pyswarm.operations.backups import events
from pyswarm.operations.backups.on_request import back_up_cluster, back_up_volume
from pyswarm.operations.backups.setup import set_up_backups
from pyswarm.operations.backups.volume_history import add_backups, fetch_history, return_to_point
from pyswarm.operations.backups.wording import amount, describe
from pyswarm.operations.events import ignore
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.specs import DataBackupSpec
from web.consent import asks_for_plan
from web.forms import Form
from web.request import Call, Route, json_response

PROGRESS_PERIOD = 0.25
"""Seconds between two progress messages."""


async def set_up(call: Call) -> web.StreamResponse:
    form = Form(await call.body())
    destination, password, every = form.text("to").strip(), form.text("password"), form.duration("every")
    if not (destination and every):
        raise Invalid("give a destination, and the time between two backups")
    if not password or password != password.strip() or not password.isprintable():
        raise Invalid("the password must be one line, and cannot begin or end with a space")
    if "RESTIC_PASSWORD" in form.text("variables"):
        raise Invalid("remove RESTIC_PASSWORD from the credentials: the password has its own field")
    secret = f"RESTIC_PASSWORD={password}\n{form.text('variables')}\n".encode()
    request = SetUpBackupsRequest(to=destination, secret_data=secret, schedule=DataBackupSpec(every=every))
    return json_response({"warnings": (await set_up_backups(call.client, request)).warnings})


async def of_volume(call: Call) -> web.StreamResponse:
    """Return a volume's restore points. A removed volume goes by the id of any of them."""
    history = await add_backups(
        call.client, await fetch_history(call.client, (await call.get_object(Volume)).id)
    )
    points = [
        {"id": p.id, "time": p.at, "cause": p.cause, "own": p.is_own or history.volume is None}
        | {"place": history.place(p), "expires": history.expiry(p)}
        for p in history.points
    ]
    return json_response({"points": points, "warning": history.warning})


async def _with_progress(
    call: Call, work: Callable[[events.OnEvent], Coroutine[object, object, object]]
) -> web.StreamResponse:
    """Run an operation, and send its progress over a WebSocket. The last message has
    `finished`, or is the error."""
    lines: list[str] = []
    progress: dict[str, object] = {}

    def note(event: events.Event) -> None:
        text = describe(event, call.clock.now())
        progress.clear()
        if isinstance(event, events.Transferring):
            progress.update(step=f"{text} {amount(event)}".rstrip(), done=event.done, total=event.total)
        elif isinstance(event, events.RestorePhase | events.Starting):
            progress.update(step=text)
        else:
            lines.append(text)

    async with call.socket() as socket, run_concurrently(work(note)) as (running,):
        while not running.done():
            await until_first(running, timeout=PROGRESS_PERIOD)
            await socket.send_json({"lines": lines, **progress})
        await running
        await socket.send_json({"lines": lines, "finished": True})
    return socket.response


async def back_up_all(call: Call) -> web.StreamResponse:
    return await _with_progress(call, lambda note: back_up_cluster(call.client, note))


async def back_up(call: Call) -> web.StreamResponse:
    volume = await call.get_object(Volume)

    async def work(note: events.OnEvent) -> None:
        await back_up_volume(call.client, volume, note)

    return await _with_progress(call, work)


async def restore(call: Call) -> web.StreamResponse:
    """Return to the restore point `backup`, together with the volume's group unless `only` is set."""
    volume, backup, only = await call.get_object(Volume), call.text("backup"), call.text("only") == "true"
    if not backup:
        raise Invalid("choose a backup")

    async def work(note: events.OnEvent) -> None:
        await return_to_point(
            call.client, volume.id, BackupReference.parse(backup), note, call.clock, only=only
        )

    if asks_for_plan(call.request):  # this ends the request, which is then no WebSocket
        await work(ignore)
    return await _with_progress(call, work)


ROUTES = (
    Route("POST", "/api/backups", set_up, needs="admin"),
    Route("GET", "/api/backups/new", back_up_all, needs="admin"),
    Route("GET", "/api/volumes/{id}/backups", of_volume, needs="operator"),
    Route("GET", "/api/volumes/{id}/backups/new", back_up, needs="operator"),
    Route("GET", "/api/volumes/{id}/backups/restore", restore, needs="operator"),
)
