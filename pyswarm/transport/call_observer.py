"""Lets a program see the requests that it sends, on any of its connections."""

from collections.abc import Callable
from contextvars import ContextVar

CALL_OBSERVER: ContextVar[Callable[[str, object, object], None]] = ContextVar(
    "observer", default=lambda method, request, response: None
)
"""Gets the name of a unary method or node command, the request, and None before the call. After a unary call, it is
called again with the response."""
