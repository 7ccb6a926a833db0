"""List, add, test and remove notification channels (administrators only)."""

from typing import get_args

from aiohttp import web

from pyswarm.api import AddChannelRequest
from pyswarm.diagnosis.channels import describe_failure, remedy_for
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.objects import Topic
from web.forms import Form
from web.request import Call, Route, json_response

_TOPICS: tuple[Topic, ...] = get_args(Topic)
_VISIBLE_FIELDS = ("service", "topics", "stacks", "delivered_at", "error", "dropped")


async def channels(call: Call) -> web.StreamResponse:
    return json_response(
        [
            {
                "name": channel.id,
                "waiting": len(channel.outbox),
                "problem": describe_failure(channel) if channel.error else "",
                "remedy": remedy_for(channel) if channel.error else "",
                **{name: getattr(channel, name) for name in _VISIBLE_FIELDS},
            }
            for channel in await call.client.channels()
        ]
    )


async def add(call: Call) -> web.StreamResponse:
    form = Form(await call.body())
    topics = set(form.texts("topics"))
    if unknown := topics.difference(_TOPICS):
        raise Invalid(f"{min(unknown)!r} is not a topic: use {', '.join(_TOPICS)}")
    known = {*await call.client.stacks(), *(source.id for source in await call.client.git_sources())}
    for stack in form.texts("stacks"):
        if stack not in known:
            raise NoSuchObject("stack", stack, did_you_mean(stack, known))
    request = AddChannelRequest(
        name=form.text("name").strip(),
        url=form.text("url").strip(),
        topics=tuple(topic for topic in _TOPICS if topic in topics),
        stacks=form.texts("stacks"),
    )
    await call.client.add_channel(request)
    return json_response({}, 201)


async def remove(call: Call) -> web.StreamResponse:
    await call.client.remove_channel(call.part("name"))
    return json_response({})


async def send_test(call: Call) -> web.StreamResponse:
    await call.client.test_channel(call.part("name"))
    return json_response({})


ROUTES = (
    Route("GET", "/api/channels", channels, needs="admin"),
    Route("POST", "/api/channels", add, needs="admin"),
    Route("DELETE", "/api/channels/{name}", remove, needs="admin"),
    Route("POST", "/api/channels/{name}/test", send_test, needs="admin"),
)
