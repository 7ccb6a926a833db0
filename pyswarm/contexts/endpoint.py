"""Connects to the managers that `--host` or a context names, and keeps the context's list of managers current."""

import contextlib
import shlex
import socket
from collections.abc import AsyncGenerator, Callable, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from pyswarm.client import Client
from pyswarm.contexts import context_store, known_nodes
from pyswarm.contexts.known_nodes import KnownNodes
from pyswarm.contexts.ssh import address as ssh_address
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Invalid, Locked, PermissionDenied, PyswarmError, Unavailable
from pyswarm.objects import Node
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.networks.node_addresses import api_addresses
from pyswarm.transport.sync_grpc import NotUnderstood, without_loop
lazy from pyswarm.contexts.ssh.connection import direct_destination
lazy from pyswarm.contexts.ssh.tunnel import Tunnel
lazy from pyswarm.rules.users import context_expiry
lazy from pyswarm.transport import pki

PROBE_TIMEOUT = 1.0
LEARN_TIMEOUT = 2.0
"""The maximum seconds to wait for the list of managers after a command has finished."""


class Endpoint:
    """The connection of one command to a manager that `--host` or a context selects."""

    def __init__(self, host: str, context: str) -> None:
        """Select the managers to connect to. If `host` is given, it overrides the context's addresses, and only the
        context's certificate is used."""
        self._context = "" if host else context
        self._host = host or context_store.load(context).host
        self._known = known_nodes.load(context) if self._context else KnownNodes()
        self._over_ssh = self._host.startswith(ssh_address.SCHEME)
        has_certificate = context and (context_store.has_certificate(context) or not self._over_ssh)
        self._tls = context_store.tls_of(context) if has_certificate else None
        self._certificate_of = context
        self._tunnel: Tunnel | None = None
        self._tried_first: Address | None = None
        self._has_learned = False

    @property
    def login(self) -> Address | None:
        """The SSH address in use, if any."""
        return self._tunnel.addresses[0] if self._tunnel is not None else None

    @property
    def root_ca(self) -> str:
        """The root CA of the context's certificate (PEM), or "" if the connection uses none."""
        return self._tls.ca.decode(errors="replace") if self._tls is not None else ""

    @cached_property
    def server_host(self) -> str:
        """The host name or IP address at which this machine reaches the server, with an SSH alias resolved.
        It is "" for a Unix socket, a jump host, or if another address may have answered."""
        if self.login is not None:
            destination = direct_destination(self.login)
            return destination[0] if destination else ""
        if self._over_ssh or self._host.startswith("unix://") or "," in self._host:
            return ""
        host = hostport.host_of(self._host.removeprefix("tcp://"))
        if any(hostport.host_of(address) != host for address in self._known.managers):
            # gRPC falls back to the other managers, and does not tell which address it has used.
            try:
                socket.create_connection((host, int(self._host.rpartition(":")[2])), PROBE_TIMEOUT).close()
            except OSError, ValueError:
                return ""
        return host

    @contextlib.asynccontextmanager
    async def connection(
        self, warn: Callable[[str], None], *, synchronous: bool = False
    ) -> AsyncGenerator[Client]:
        """Yield a client, then update the context's list of managers."""
        if not synchronous:  # a synchronous connection uses no certificate
            self._check_expiry(warn)
        with contextlib.closing(self):
            async with await self.connect(synchronous=synchronous) as client:
                yield client
                if self.login != self._tried_first:
                    warn(f"{self._tried_first} is unavailable; used {self.login}")
                if not self._has_learned or self.login != self._tried_first:
                    await self.learn(client, timeout=LEARN_TIMEOUT)

    def _check_expiry(self, warn: Callable[[str], None]) -> None:
        """Raise PermissionDenied if the certificate has expired: the managers would hang up without saying why."""
        if self._tls is None:
            return
        context, now = (
            context_expiry.of_certificate(self._certificate_of, self._tls.cert),
            SystemClock().now(),
        )
        if context is None or not context_expiry.is_near(context, now):
            return
        text = f"context {context.name!r} {context_expiry.state(context, now)}"
        if now >= context.expires_at:
            raise PermissionDenied(
                f"{text}: have an administrator run `pyswarm context export`, and import the new file"
            )
        flags = () if pki.identity(self._tls.cert).role == "user" else ("--admin",)
        warn(f"{text}. {context_expiry.remedy(context.name, *flags)}")

    async def connect(self, *, synchronous: bool = False) -> Client:
        """Return a client, which is valid until `close`. For `synchronous`, see `Client.local`."""
        if self._over_ssh:
            return await self._connect_over_ssh(synchronous)
        scheme, _, rest = self._host.partition("://") if "://" in self._host else ("tcp", "", self._host)
        if scheme == "unix":
            return Client.local(Path(rest), at_once=synchronous)
        if scheme != "tcp" or not rest:
            raise Invalid(
                f"invalid host {self._host!r}: use ssh://user@host, unix:///path/to/socket or tcp://address:port"
            )
        if self._tls is None:
            raise Invalid(
                f"{self._host}: a remote manager requires a client certificate: create a context for it with "
                "`pyswarm context create` and select it with --context, or use ssh://user@host"
            )
        if synchronous:
            raise NotUnderstood(f"cannot connect to {self._host} with TLS in synchronous mode")
        return Client(grpc_target([*rest.split(","), *self._known.managers]), tls=self._tls)

    async def _connect_over_ssh(self, synchronous: bool) -> Client:
        if synchronous and self._tls is not None:
            raise NotUnderstood(f"cannot connect to {self._host} with TLS in synchronous mode")
        addresses = ssh_candidates(self._host, self._known)
        self._tried_first = addresses[0]
        self._tunnel = Tunnel(addresses, tls=self._tls, verify=self._verify)
        return self._tunnel.simple_client() if synchronous else await self._tunnel.client()

    def _verify(self, address: Address, socket_id: str, tunnel: Tunnel) -> None:
        """Raise Unavailable if the SSH address leads to a different cluster than the one that the CLI context is for.

        The context stores the managers' IP addresses as the cluster reports them. On the client's network, such a
        private address may belong to an unrelated machine.

        A context without a cluster id stores the first one that it sees. The check is skipped with TLS, which already
        verifies the cluster's root CA, and for the socket that last passed it: a running manager keeps its cluster.
        """
        verified = None if address.path else f"{address} {socket_id}"  # another path may be a proxy's socket
        if self._tls is not None or not self._context or (verified and verified == self._known.verified):
            return

        async def cluster_id() -> str:
            async with tunnel.simple_client() as client:
                cluster = (await client.info()).cluster
                return cluster.id if cluster is not None else ""

        try:
            with contextlib.closing(tunnel):
                actual = without_loop(cluster_id())
        except Locked as locked:
            actual = locked.cluster_id
        expected = self._known.cluster
        used = (*map(str, ssh_address.parse_list(self._host)), *self._known.logins.values())
        if not (actual and expected):
            # Without both ids, only an address that the user gave or has logged in to is trusted, not a guessed one.
            if str(address) not in used:
                raise Unavailable(
                    f"cannot tell whether {address} is in the cluster of context {self._context!r}"
                )
        elif actual != expected:
            accept = shlex.join(("pyswarm", "context", "update", self._context, "--host", self._host))
            raise Unavailable(
                f"{address} belongs to another cluster ({actual}), not to the cluster of context {self._context!r} "
                f"({expected}): check the address and your SSH configuration. If the cluster was created again, "
                f"accept the new one with `{accept}`"
            )
        if actual:
            before, self._known = self._known, replace(self._known, cluster=actual, verified=verified)
            if known_nodes.load(self._context) == before:  # a long command must not undo `context update`
                known_nodes.save(self._context, self._known)

    def close(self) -> None:
        if self._tunnel is not None:
            self._tunnel.close()

    async def learn(self, client: Client, *, timeout: float | None = None) -> None:
        """Ask the cluster for its current managers, and save their addresses in the CLI context for later commands. If
        the request fails, the saved addresses stay unchanged."""
        if not self._context:
            return
        with contextlib.suppress(PyswarmError, NotUnderstood):
            managers = await client.managers(timeout=timeout)
            stored = known = known_nodes.load(self._context)
            if self.login is None:
                known = replace(known, managers=tuple(api_addresses(managers)))
            else:
                if all(known.logins.get(node.id) != str(self.login) for node in managers):
                    info = await client.info()
                    known = replace(known, logins={**known.logins, info.node_id: str(self.login)})
                known = with_ssh_managers(known, managers, self.login)
            if known != stored:
                known_nodes.save(self._context, known)
            self._has_learned = True


def with_ssh_managers(known: KnownNodes, managers: Sequence[Node], used: Address) -> KnownNodes:
    """Return `known` with an SSH address for each manager. `used` is the address of the current connection.

    For a manager that was never reached over SSH, the address is guessed: the manager's advertised IP address with the
    user and port of `used`. Does no I/O.
    """
    reached = [known.logins[node.id] for node in managers if node.id in known.logins]
    others = (node.manager_status for node in managers if node.id not in known.logins)
    hosts = (hostport.parse_ip(hostport.host_of(status.api)) for status in others if status is not None)
    assumed = [str(replace(used, host=str(host))) for host in hosts if host]
    return replace(known, managers=(*reached, *assumed), preferred=str(used))


def ssh_candidates(host: str, known: KnownNodes) -> list[Address]:
    """Return the managers' SSH addresses in the order in which to try them: the most recent one that worked, then those
    listed in `host`, then those learned from the cluster. Does no I/O.
    """
    learned = map(ssh_address.parse, known.managers)
    addresses = dict.fromkeys((*ssh_address.parse_list(host), *learned))
    return sorted(addresses, key=lambda address: str(address) != known.preferred)


def grpc_target(addresses: Sequence[str]) -> str:
    """Return a gRPC target that tries each `host:port` in turn. gRPC takes several addresses only as IP addresses of
    one family, so names are resolved here."""
    found: list[tuple[str, str]] = []
    for address in addresses:
        host, _, port = address.rpartition(":")
        host = host.strip("[]")
        if hostport.parse_ip(host):
            found.append((host, port))
        elif len(addresses) > 1:
            with contextlib.suppress(OSError, UnicodeError):
                entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
                found += [(str(entry[4][0]), port) for entry in entries]
    pairs = dict.fromkeys(found)
    if not pairs:
        return f"dns:///{addresses[0]}"
    return hostport.grpc_target(hostport.join(ip, port) for ip, port in pairs)
