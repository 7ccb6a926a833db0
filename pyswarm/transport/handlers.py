"""Binds each method of a gRPC service to the function that handles it."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from typing import Any, NamedTuple, NoReturn, overload

from pyswarm.api.methods import AnyMethod, Duplex, ServerStream, Unary, of_service
from pyswarm.errors import PyswarmError
from pyswarm.transport.rpc import Peer


class Binding(NamedTuple):
    method: AnyMethod
    handler: Callable[[Any, Peer], Any]  # Any: `bind` has checked it against the method


@overload
def bind[RequestT, ResponseT](
    method: Unary[RequestT, ResponseT], handler: Callable[[RequestT, Peer], Awaitable[ResponseT]]
) -> Binding: ...
@overload
def bind[RequestT, ResponseT](
    method: ServerStream[RequestT, ResponseT], handler: Callable[[RequestT, Peer], AsyncIterator[ResponseT]]
) -> Binding: ...
@overload
def bind[RequestT, ResponseT](
    method: Duplex[RequestT, ResponseT],
    handler: Callable[[AsyncIterator[RequestT], Peer], AsyncIterator[ResponseT]],
) -> Binding: ...
def bind(method: AnyMethod, handler: Callable[[Any, Peer], Any]) -> Binding:
    """Pair a method with its handler. The type checker rejects a handler with another request or response."""
    return Binding(method, handler)


class Handlers:
    """A `Servicer` with exactly one handler for each method of a service."""

    def __init__(
        self, service: str, *bindings: Binding, refusal: Callable[[], PyswarmError] | None = None
    ) -> None:
        """Raises ValueError if a method is bound twice, belongs to another service, or has no handler. A server that
        offers only part of a service passes `refusal`, which returns the error for the other methods."""
        unbound = list(of_service(service))
        for method, _ in bindings:
            if method not in unbound:
                raise ValueError(f"{method.full_name} is bound twice, or is not a method of {service}")
            unbound.remove(method)
        self._handlers = {method.name: handler for method, handler in bindings}
        if refusal is not None:
            self._handlers |= {method.name: _refusing(refusal) for method in unbound}
        elif unbound:
            raise ValueError(f"no handler is bound to {', '.join(method.full_name for method in unbound)}")

    def unary[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> Awaitable[ResponseT]:
        return self._handlers[method.name](request, peer)

    def stream[RequestT, ResponseT](
        self, method: ServerStream[RequestT, ResponseT], request: RequestT, peer: Peer
    ) -> AsyncGenerator[ResponseT]:
        return self._handlers[method.name](request, peer)

    def duplex[RequestT, ResponseT](
        self, method: Duplex[RequestT, ResponseT], requests: AsyncIterator[RequestT], peer: Peer
    ) -> AsyncGenerator[ResponseT]:
        return self._handlers[method.name](requests, peer)


def _refusing(refusal: Callable[[], PyswarmError]) -> Callable[[object, Peer], NoReturn]:
    def refuse(request: object, peer: Peer) -> NoReturn:
        raise refusal()

    return refuse
