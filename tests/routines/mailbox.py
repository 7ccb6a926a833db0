"""The mailboxes of the team and of the shop's customers, on a real SMTP server at the laptop's address."""

import email
import email.policy
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from aiosmtpd.controller import Controller

from tests.e2e.ssh_site import address_of
from tests.routines.alarms import Mail

ADDRESS, PORT = address_of(254), 2525
CUSTOMERS = "@customers.test"
"""The domain of the mailboxes whose many mails are not printed."""


class Mailboxes:
    def __init__(self) -> None:
        self._mails: dict[str, list[Mail]] = defaultdict(list)
        self.to_customers: list[Mail] = []
        """The mails of all customers' mailboxes together."""
        self.closed: set[str] = set()
        """The names of the mailboxes for which the server refuses mail."""

    def url(self, name: str) -> str:
        return f"mailto://{ADDRESS}:{PORT}?from=cluster@shop.test&to={name}@shop.test"

    def read(self, name: str) -> list[Mail]:
        return self._mails[name][:]

    def take(self, name: str) -> list[Mail]:
        """Return the mails since the last call, so that each belongs to one routine."""
        taken = self.read(name)
        del self._mails[name][: len(taken)]
        return taken

    async def handle_RCPT(self, server, session, envelope, address: str, options) -> str:
        if address.partition("@")[0] in self.closed:
            return "550 No such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope) -> str:
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        body = message.get_body(("plain", "html")).get_content()
        mail = Mail(time.time(), str(message["Subject"]), body, server=session.peer[0])
        for recipient in envelope.rcpt_tos:
            if recipient.endswith(CUSTOMERS):
                self.to_customers.append(mail)
            else:
                print(f"mail to {recipient}: {mail.subject}\n{mail.body}", flush=True)
            self._mails[recipient.partition("@")[0]].append(mail)
        return "250 OK"


@contextmanager
def serving() -> Iterator[Mailboxes]:
    """Run the server. This thread must be in the laptop's network."""
    mailboxes = Mailboxes()
    server = Controller(mailboxes, ADDRESS, PORT, server_hostname="mail.test", ready_timeout=60)
    server.start()
    try:
        yield mailboxes
    finally:
        server.stop()
