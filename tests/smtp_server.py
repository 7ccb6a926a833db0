"""An SMTP server on loopback, which can refuse recipients and messages."""

import email
import socket
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from aiosmtpd.controller import Controller


@dataclass
class Mailboxes:
    port: int
    subjects: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    """The received subjects, by the recipient's local part."""
    senders: list[str] = field(default_factory=list)
    """The `From` headers of the received messages."""
    refusals: dict[str, str] = field(default_factory=dict)
    """The reply to a recipient's local part, or to a subject."""

    def url(self, *names: str, start: str = "mailto://") -> str:
        recipients = ",".join(f"{name}@example.test" for name in names)
        return f"{start}127.0.0.1:{self.port}?from=cluster@example.test&to={recipients}"

    async def handle_RCPT(self, server, session, envelope, address, options) -> str:
        name = address.partition("@")[0]
        if refusal := self.refusals.get(name):
            return refusal
        envelope.rcpt_tos.append(name)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope) -> str:
        message = email.message_from_bytes(envelope.content)
        subject = message["Subject"]
        if refusal := self.refusals.get(subject):
            return refusal
        self.senders.append(message["From"])
        for name in envelope.rcpt_tos:
            self.subjects[name].append(subject)
        return "250 OK"


@contextmanager
def smtp_server(**options) -> Iterator[Mailboxes]:
    """Run a server with these options of aiosmtpd."""
    with socket.socket() as reservation:  # aiosmtpd cannot choose its own port
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        mailboxes = Mailboxes(reservation.getsockname()[1])
        server = Controller(
            mailboxes, "127.0.0.1", mailboxes.port, server_hostname="localhost", ready_timeout=60, **options
        )
        server.start()
    try:
        yield mailboxes
    finally:
        server.stop()
