"""Scale, update, restart, roll back, stop, start and remove services."""

from dataclasses import replace

from aiohttp import web

from pyswarm.errors import Invalid
from pyswarm.objects import Service
from pyswarm.operations.restarting import restart_service, run_job
from pyswarm.rules.services.scaling_notes import note_on_scaling
from pyswarm.specs import IMAGE_LABEL, ServiceSpec, with_container
from web.request import Call, Route, json_response

MAX_REPLICAS = 100_000
"""The maximum number of replicas."""


async def _change(call: Call, found: Service, spec: ServiceSpec, *, image: bool = False) -> web.Response:
    """Update the service's spec. With `image`, resolve the image to its digest."""
    resolve = "always" if image else "never"
    changed = await call.client.update(found, spec, resolve_image=resolve)
    return json_response({"id": changed.id})


async def scale(call: Call) -> web.StreamResponse:
    count = (await call.body()).get("replicas")
    if not isinstance(count, int) or isinstance(count, bool) or not 0 <= count <= MAX_REPLICAS:
        raise Invalid(f"replicas must be a whole number from 0 to {MAX_REPLICAS:,}")
    found = await call.get_object(Service)
    mode = found.spec.mode
    if mode.kind == "replicated":
        mode = replace(mode, replicas=count)
    elif mode.kind == "replicated-job":
        mode = replace(mode, total_completions=count)
    else:
        raise Invalid(f"{found.spec.name} is a global service and cannot be scaled")
    changed = await call.client.update(found, spec := replace(found.spec, mode=mode), resolve_image="never")
    note = note_on_scaling(spec)
    return json_response({"id": changed.id, **({"note": f"{note}."} if note else {})})


async def update_image(call: Call) -> web.StreamResponse:
    image = (await call.body()).get("image")
    if not isinstance(image, str) or not image.strip():
        raise Invalid("specify an image, such as shop/web:2.1")
    image = image.strip()
    found = await call.get_object(Service)
    labels = dict(found.spec.labels)
    if IMAGE_LABEL in labels:
        labels[IMAGE_LABEL] = image
    return await _change(
        call, found, replace(with_container(found.spec, image=image), labels=labels), image=True
    )


async def restart(call: Call) -> web.StreamResponse:
    """Replace every task in a rolling update."""
    service = await call.get_object(Service)
    await (run_job if service.spec.cron else restart_service)(call.client, service)
    return json_response({"id": service.id})


async def roll_back(call: Call) -> web.StreamResponse:
    service = await call.get_object(Service)
    return json_response({"id": (await call.client.rollback(service)).id})


async def pause(call: Call) -> web.StreamResponse:
    return json_response({"id": (await call.client.pause_schedule(await call.get_object(Service))).id})


async def resume(call: Call) -> web.StreamResponse:
    return json_response({"id": (await call.client.resume_schedule(await call.get_object(Service))).id})


async def promote(call: Call) -> web.StreamResponse:
    return json_response({"id": (await call.client.promote(await call.get_object(Service))).id})


async def stop(call: Call) -> web.StreamResponse:
    """Stop the service's tasks. They are not replaced until the service is started."""
    found = await call.get_object(Service)
    if found.spec.mode.kind != "replicated":
        raise Invalid(
            f"service {found.spec.name} is in {found.spec.mode.kind} mode: "
            "only replicated services can be stopped"
        )
    return await _change(call, found, replace(found.spec, stopped=True))


async def start(call: Call) -> web.StreamResponse:
    found = await call.get_object(Service)
    return await _change(call, found, replace(found.spec, stopped=False))


async def remove(call: Call) -> web.StreamResponse:
    found = await call.get_object(Service)
    await call.client.remove("service", found.id)
    return json_response({})


ROUTES = (
    Route("POST", "/api/services/{id}/scale", scale, needs="operator"),
    Route("POST", "/api/services/{id}/image", update_image, needs="operator"),
    Route("POST", "/api/services/{id}/restart", restart, needs="operator"),
    Route("POST", "/api/services/{id}/rollback", roll_back, needs="operator"),
    Route("POST", "/api/services/{id}/promote", promote, needs="operator"),
    Route("POST", "/api/services/{id}/pause", pause, needs="operator"),
    Route("POST", "/api/services/{id}/resume", resume, needs="operator"),
    Route("POST", "/api/services/{id}/stop", stop, needs="operator"),
    Route("POST", "/api/services/{id}/start", start, needs="operator"),
    Route("DELETE", "/api/services/{id}", remove, needs="operator"),
)
