"""Set up backups, list a volume's, and back up or restore with progress."""

from collections.abc import Awaitable, Callable, Iterable

from aiohttp import web

from pyswarm.api import SetUpBackupsRequest
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import Volume
from pyswarm.operations.backups import events
from pyswarm.operations.backups.on_request import back_up_cluster, back_up_volume
from pyswarm.operations.backups.setup import set_up_backups
from pyswarm.operations.backups.volume_restore import list_backups, restore_volume, start_restore
from pyswarm.operations.backups.wording import amount, describe
from pyswarm.plumbing.concurrency import run_concurrently, until_first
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
    listed = await list_backups(call.client, await call.get_object(Volume))
    return json_response(
        [{"id": each.backup["id"], "time": each.backup["time"], "own": each.own} for each in listed]
    )


async def _with_progress(
    call: Call, work: Callable[[events.OnEvent], Awaitable[Iterable[object]]]
) -> web.StreamResponse:
    """Run an operation that returns its last lines, and send its progress over a WebSocket. The last message has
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

    async def run() -> None:
        lines.extend(map(str, await work(note)))

    async with call.socket() as socket, run_concurrently(run()) as (running,):
        while not running.done():
            await until_first(running, timeout=PROGRESS_PERIOD)
            await socket.send_json({"lines": lines, **progress})
        await running
        await socket.send_json({"lines": lines, "finished": True})
    return socket.response


async def back_up_all(call: Call) -> web.StreamResponse:
    async def work(note: events.OnEvent) -> Iterable[object]:
        if failures := (await back_up_cluster(call.client, note, clock=call.clock)).failures:
            raise Conflict(f"the backup is incomplete: {'. '.join(failures)}")
        return ()

    return await _with_progress(call, work)


async def back_up(call: Call) -> web.StreamResponse:
    volume = await call.get_object(Volume)

    async def work(note: events.OnEvent) -> Iterable[object]:
        await back_up_volume(call.client, volume, note)
        return ()

    return await _with_progress(call, work)


async def restore(call: Call) -> web.StreamResponse:
    """Restore the `backup`, together with those of the volume's group unless `only` is set."""
    volume, backup, only = await call.get_object(Volume), call.text("backup"), call.text("only") == "true"
    if not backup:
        raise Invalid("choose a backup")
    if asks_for_plan(call.request):  # this ends the request, which is then no WebSocket
        await start_restore(call.client, volume, backup, "", only=only)

    async def work(note: events.OnEvent) -> Iterable[object]:
        restored = await restore_volume(call.client, volume, note, backup=backup, only=only, clock=call.clock)
        return restored.replaced

    return await _with_progress(call, work)


ROUTES = (
    Route("POST", "/api/backups", set_up, needs="admin"),
    Route("GET", "/api/backups/new", back_up_all, needs="admin"),
    Route("GET", "/api/volumes/{id}/backups", of_volume, needs="operator"),
    Route("GET", "/api/volumes/{id}/backups/new", back_up, needs="operator"),
    Route("GET", "/api/volumes/{id}/backups/restore", restore, needs="operator"),
)
