"""Lets tests call and fake gRPC services with plain Python methods, named in snake case."""

import re
from functools import partial

from pyswarm.api.methods import METHODS, of_service
from pyswarm.errors import NotFound
from pyswarm.transport.handlers import Handlers, bind


def snake(name):
    """`RemoveStack` -> `remove_stack`, `GetRootCA` -> `get_root_ca`."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()


_METHODS = {snake(method.name): method for method in METHODS}


def call(servicer, method, request, peer):
    """Call a method of any kind."""
    kind = (
        servicer.duplex
        if method.client_stream
        else servicer.stream
        if method.server_stream
        else servicer.unary
    )
    return kind(method, request, peer)


class Calls:
    """`Calls(servicer).remove_stack(request, peer)` calls RemoveStack. Other attributes are the servicer's."""

    def __init__(self, servicer):
        self.servicer = servicer

    def __getattr__(self, name):
        return (
            partial(call, self.servicer, _METHODS[name]) if name in _METHODS else getattr(self.servicer, name)
        )


def faked(service, fake):
    """Return a service with the methods that `fake` has. The others raise NotFound."""
    methods = [method for method in of_service(service) if hasattr(fake, snake(method.name))]
    bindings = [bind(method, getattr(fake, snake(method.name))) for method in methods]
    return Handlers(service, *bindings, refusal=lambda: NotFound("the fake lacks this method"))


async def streamed(*messages):
    """Return the messages as a stream of requests."""
    for message in messages:
        yield message
