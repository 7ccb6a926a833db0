"""Computes the runtime API commands that update a running HAProxy's servers, routes and certificates. Does no I/O."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from node_agent.proxy.config import CERTIFICATES
from node_agent.proxy.layout import Backend, Certificate, Layout, Server, server_name


class Command(NamedTuple):
    """A command for HAProxy's runtime API. HAProxy reports errors only as text, so each command includes the
    response text that indicates success.
    """

    line: str
    success: str = ""
    """A regular expression that is found in a successful response; "" if a successful response is empty."""
    payload: str = ""

    def succeeded(self, response: str) -> bool:
        return bool(re.search(self.success, response)) if self.success else not response.strip()


def commands(old: Layout, new: Layout) -> list[Command]:
    """Return the runtime API commands that change a running HAProxy's configuration from `old` to `new`.

    New certificates and servers are added before the routes change, and old ones are removed afterwards, so that no
    request fails in between. The commands cannot add backends, so `new` must reuse the backends of `old`. Use
    `layout.refitted` to ensure that."""
    slots = [each for pair in zip(old.backends, new.backends, strict=True) for each in _changed_slots(*pair)]
    old_maps, new_maps = old.maps(), new.maps()
    return [
        *_new_certificates(old.certificates, new.certificates),
        *(command for change in slots for command in _serve(change)),
        *(command for name in new_maps for command in _change_map(name, old_maps[name], new_maps[name])),
        *(Command(f"set server {change.name} state maint") for change in slots if change.now is None),
        *_old_certificates(old.certificates, new.certificates),
    ]


class _Change(NamedTuple):
    """A change of one server in one HAProxy backend."""

    name: str
    was: Server | None
    now: Server | None
    has_address: bool


def _changed_slots(old: Backend, new: Backend) -> Iterator[_Change]:
    for slot, (was, now) in enumerate(zip(old.slots, new.slots, strict=True) if old is not new else ()):
        if was == now:
            continue
        server, direct = server_name(slot), not new.options.h2c
        if not direct:
            yield _Change(f"{new.connector_name}/{server}", was, now, has_address=True)
        yield _Change(f"{new.retry_name}/{server}", was, now, direct)
        if was is None or now is None:
            yield _Change(f"{new.name}/{server}", was, now and replace(now, weight=0), direct)


def _serve(change: _Change) -> Iterator[Command]:
    name, was, now, has_address = change
    if now is None:
        return
    yield Command(f"set server {name} weight {now.weight}")
    if was is not None:
        return
    if has_address:
        address, port = now.endpoint
        # The port is an offset, as in the configuration file (see `attempts._tasks`).
        # HAProxy 3 answers "nothing changed" if the slot had this address before.
        yield Command(
            f"set server {name} addr {address} port +{port}", "by 'stats socket command'|nothing changed"
        )
    yield Command(f"set server {name} state ready")


def _change_map(name: str, old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[Command]:
    for key, value in new.items():
        if old.get(key) != value:
            yield Command(f"{'set' if key in old else 'add'} map {name} {key} {value}")
    yield from (Command(f"del map {name} {key}") for key in old if key not in new)


def _new_certificates(old: Mapping[str, Certificate], new: Mapping[str, Certificate]) -> Iterator[Command]:
    for name, certificate in new.items():
        if old.get(name) == certificate:
            continue
        if name not in old:
            yield Command(f"new ssl cert {name}", "New empty certificate store")
        yield Command(f"set ssl cert {name}", "Transaction created", certificate.pem)
        yield Command(f"commit ssl cert {name}", "Success!")
        if name not in old:
            yield Command(f"add ssl crt-list {CERTIFICATES}", "Success!", f"{name} {certificate.listing}\n")


def _old_certificates(old: Mapping[str, Certificate], new: Mapping[str, Certificate]) -> Iterator[Command]:
    for name in old:
        if name not in new:
            yield Command(f"del ssl crt-list {CERTIFICATES} {name}", "deleted in crtlist")
            yield Command(f"del ssl cert {name}", "deleted!")
