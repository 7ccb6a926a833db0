"""Any server with zone transfers and dynamic updates (RFC 2136)."""

import re
import select
import socket
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.tsig
import dns.tsigkeyring
import dns.update
import dns.xfr
import dns.zone

from manager.domains.dns_records.process.adapters.base import Adapter, Listed, quoted, require
from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.zone import Record


def _read_ahead(connection: socket.socket) -> Iterator[bytes]:
    """Yield DNS messages, and empty the socket before each. dnspython reads only as fast as it parses, and Knot drops a
    transfer that is blocked for half a second."""
    received, is_open = bytearray(), True
    while True:
        end = 2 + int.from_bytes(received[:2])
        if is_open and (len(received) < end or select.select([connection], [], [], 0)[0]):
            received += (chunk := connection.recv(1 << 20))
            is_open = bool(chunk)
        elif len(received) < end:
            return
        else:
            yield bytes(received[2:end])
            del received[:end]


class Ddns(Adapter):
    _TIMEOUT = 10
    _PERMISSIONS = "The key must be allowed to transfer and update the zone"

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_token", "ddns_server")
        if not re.fullmatch(r"(?i)hmac-[\w.-]+:[^:\s]+:[a-z0-9+/]+=*", options["auth_token"]):
            raise Refused("the option auth_token must be a TSIG key, written as hmac-sha256:KEYNAME:SECRET")
        try:
            ip_address(options["ddns_server"])
        except ValueError:
            raise Refused("the option ddns_server must be an IP address, without a port") from None

    def log_in(self) -> None:
        algorithm, name, secret = self.options["auth_token"].split(":")
        self._keyring = dns.tsigkeyring.from_text({name: (algorithm, secret)})
        self._server = self.options["ddns_server"]

    def _list(self) -> Iterator[Listed]:
        with self._explained(), socket.create_connection((self._server, 53), self._TIMEOUT) as connection:
            zone = self._transfer(connection)
        for name, ttl, data in zone.iterate_rdatas():
            yield {"name": name.to_text(), "type": data.rdtype.name, "content": data.to_text(), "ttl": ttl}

    def _transfer(self, connection: socket.socket) -> dns.zone.Zone:
        zone, context = dns.zone.Zone(self.zone, relativize=False), None
        query = dns.message.make_query(self.zone, "AXFR")
        query.use_tsig(self._keyring)
        connection.sendall(query.to_wire(prepend_length=True))
        with dns.xfr.Inbound(zone) as transfer:
            for wire in _read_ahead(connection):
                message = dns.message.from_wire(
                    wire, query.keyring, query.mac, xfr=True, tsig_ctx=context, multi=True
                )
                context = message.tsig_ctx
                if transfer.process_message(message):
                    if not message.had_tsig:
                        raise Refused("the server did not sign the zone transfer")
                    return zone
        raise Refused("the server closed the connection during the zone transfer")

    def create(self, record: Record) -> None:
        """The server gives the new record's TTL to its whole set, so an existing set's TTL is sent."""
        ttl = next((listed["ttl"] for listed in self._siblings(record.name, record.type)), self.ttl)
        with self._update() as update:
            update.add(f"{record.name}.", ttl, record.type, quoted(record))

    def delete(self, record: Record) -> None:
        with self._update() as update:
            update.delete(f"{record.name}.", record.type, quoted(record))

    def set_ttl(self, record: Record) -> None:
        """Knot ignores the TTL of a record that it already has, so the set is replaced, if it is still as listed."""
        contents = [listed["content"] for listed in self._siblings(record.name, record.type)]
        with self._update() as update:
            update.present(f"{record.name}.", record.type, *contents)
            update.replace(f"{record.name}.", self.ttl, record.type, *contents)

    @contextmanager
    def _update(self) -> Generator[dns.update.UpdateMessage]:
        """Yield an update to fill in, and send it."""
        update = dns.update.UpdateMessage(self.zone, keyring=self._keyring)
        yield update
        with self._explained():
            code = dns.query.tcp(update, self._server, timeout=self._TIMEOUT).rcode()
        if code != dns.rcode.NOERROR:
            hint = f". {self._PERMISSIONS}" if code in (dns.rcode.REFUSED, dns.rcode.NOTAUTH) else ""
            raise Refused(f"the server answered the update with {dns.rcode.to_text(code)}{hint}")

    @contextmanager
    def _explained(self) -> Generator[None]:
        try:
            yield
        except dns.tsig.PeerBadTime:
            raise Refused("the server's clock and this manager's are too far apart") from None
        except dns.tsig.PeerError:  # Knot also gives this answer to a valid key that lacks a permission
            raise Refused(f"it refuses the credentials. {self._PERMISSIONS}") from None
        except dns.xfr.TransferError as error:
            raise Refused(f"{error}. {self._PERMISSIONS}") from None
        except (OSError, dns.exception.Timeout) as error:
            raise Refused(f"cannot connect to TCP port 53 of {self._server}: {error}") from None
