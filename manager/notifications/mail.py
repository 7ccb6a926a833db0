"""An Apprise plugin that sends mail, and reports the outcome for each recipient.

Apprise reads the URL and composes the mail. Its own SMTP client tells neither who got a message, nor whether a refusal
is permanent, nor why a connection failed. Errors do not name the server: in a badly encoded URL, a part of the
password takes its place."""

import re
import smtplib
import ssl
import time
from collections.abc import Collection, Generator
from contextlib import closing, contextmanager, suppress
from email.utils import parseaddr
from functools import cached_property
from typing import Any
from urllib.parse import unquote

from apprise import AppriseAsset, NotifyFormat, NotifyType
from apprise.plugins import url_to_dict
from apprise.plugins.email import NotifyEmail, SecureMailMode
from apprise.utils.parse import is_email

from manager.notifications.outcome import Outcome
from pyswarm.transport.tls_trust import create_client_context

TIME_LIMIT = 30.0
"""Seconds after which the remaining recipients wait for the next attempt. The manager ends a process that takes much
longer, and then would not know who got the message."""
_ABOUT_SENDER = re.compile(r"sender|send ?as|from.? (address|header)", re.IGNORECASE)
"""Matches a reply that blames the sender. Postfix gives it for a recipient, and Exchange for the message."""


class _Failure(Exception):
    def __init__(self, text: str, code: int = 0) -> None:
        super().__init__(text)
        self.is_permanent = code >= 500  # RFC 5321, section 4.2.1


class _ServerFailure(_Failure):
    """A failure to connect or log in, which concerns all recipients."""


class Mail(NotifyEmail):
    """Sends one message to the addresses in `only`, or to all if it is empty, but leaves those in `held` waiting.

    Apprise's options and arguments are `Any`, because it declares no types for them."""

    def __init__(self, only: Collection[str], held: Collection[str], **options: Any) -> None:
        super().__init__(**options)
        self._only, self._held = only, held
        self.outcome: Outcome | None = None

    def send(
        self,
        body: str,
        title: str = "",
        notify_type: NotifyType = NotifyType.INFO,
        attach: object = None,
        body_format: NotifyFormat | None = None,
        **kwargs: Any,
    ) -> bool:
        """Set `outcome`. Always returns True, because a retry by Apprise would send to everybody again."""
        mails = self._compose(title, body, body_format)
        due = {address: mail for address, mail in mails.items() if address not in self._held}
        failures = self._submit_all(due)
        refused = {address: str(failure) for address, failure in failures.items() if failure.is_permanent}
        deferred = {address: str(failure) for address, failure in failures.items() if address not in refused}
        self.outcome = Outcome(
            accepted=len(failures) < len(due),
            error="; ".join(dict.fromkeys(deferred.values())),
            refusal="; ".join(dict.fromkeys(refused.values())),
            waiting=[address for address in mails if address in deferred or address in self._held],
        )
        return True

    def _compose(self, title: str, body: str, body_format: NotifyFormat | None) -> dict[str, str]:
        """Return one mail for each address. Apprise repeats the `cc` and `bcc` addresses for every `to` address."""
        mails: dict[str, str] = {}
        for message in self.prepare_emails(
            subject=title,
            body=body,
            notify_format=self.resolve_format(body_format),
            from_addr=self.from_addr,
            to=self.targets,
            cc=self.cc,
            bcc=self.bcc,
            reply_to=self.reply_to,
            smtp_host=self.smtp_host,
            headers={"X-Application": self.app_id, **self.headers},
            names=self.names,
            pgp=self.pgp,
            pgp_mode=str(self.pgp_mode),
            tzinfo=self.tzinfo,
        ):
            for recipient in message.to_addrs:
                _, address = parseaddr(recipient)
                if not self._only or address in self._only:
                    mails.setdefault(address, message.body)
        return mails

    def _submit_all(self, mails: dict[str, str]) -> dict[str, _Failure]:
        """Return the failures by address. Each mail gets a connection, since a server may hang up as it refuses one."""
        deadline = time.monotonic() + TIME_LIMIT
        failures: dict[str, _Failure] = {}
        unsent = list(mails)
        while unsent and time.monotonic() < deadline:
            address = unsent.pop(0)
            try:
                with self._session() as smtp:
                    self._submit(smtp, address, mails[address])
            except _ServerFailure as failure:
                return failures | dict.fromkeys([address, *unsent], failure)
            except _Failure as failure:
                failures[address] = failure
        return failures | dict.fromkeys(unsent, _Failure("the mail server is too slow"))

    def _submit(self, smtp: smtplib.SMTP, address: str, mail: str) -> None:
        try:
            smtp.sendmail(str(self.from_addr[1]), [address], mail)
        except smtplib.SMTPRecipientsRefused as error:
            raise self._rejection(address, *error.recipients[address]) from None
        except smtplib.SMTPSenderRefused as error:
            raise self._rejection(f"the sender {error.sender}", error.smtp_code, error.smtp_error) from None
        except smtplib.SMTPResponseException as error:
            raise self._rejection("the message", error.smtp_code, error.smtp_error) from None
        except (OSError, UnicodeError) as error:
            raise _Failure(f"the mail to {address} was not sent: {error}") from None

    def _rejection(self, subject: str, code: int, reply: bytes | str) -> _Failure:
        """Return a refusal of one mail, with advice if it is final and concerns the sender."""
        failure, sender = _refusal(subject, code, reply), str(self.from_addr[1])
        blames_sender = _ABOUT_SENDER.search(str(failure)) or (sender != subject and sender in str(failure))
        if failure.is_permanent and blames_sender:
            return _Failure(
                f"{failure}: put from=ADDRESS in the URL, with a sender that the server allows", code
            )
        return failure

    @contextmanager
    def _session(self) -> Generator[smtplib.SMTP]:
        """Connect and log in. Raises _ServerFailure."""
        try:
            with closing(self._connect()) as smtp:
                if self.secure_mode == SecureMailMode.STARTTLS:
                    smtp.starttls(context=self._tls)
                if self.user and self.password:
                    _log_in(smtp, self.user, self.password)
                yield smtp
                with suppress(OSError):  # the server has the mail already
                    smtp.quit()
        except OSError as error:
            raise _ServerFailure(self._explain(error)) from None

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        context = create_client_context()
        if not self.verify_certificate:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context

    def _connect(self) -> smtplib.SMTP:
        host, port, timeout = str(self.smtp_host), int(str(self.port)), self.socket_connect_timeout
        if self.secure_mode == SecureMailMode.SSL:
            return smtplib.SMTP_SSL(host, port, timeout=timeout, context=self._tls)
        return smtplib.SMTP(host, port, timeout=timeout)

    def _explain(self, error: OSError) -> str:
        """Name the cause of a failed connection."""
        starts_with_tls = self.secure_mode == SecureMailMode.SSL
        match error:
            case ssl.SSLCertVerificationError():
                return (
                    f"the mail server's certificate is not trusted ({error.verify_message}): "
                    "correct it, install its CA on the managers, or put verify=no in the URL"
                )
            case ssl.SSLError() if starts_with_tls:
                return "the mail server's port does not start with TLS: put mode=starttls in the URL"
            case smtplib.SMTPServerDisconnected() if not starts_with_tls:
                return (
                    "the mail server does not answer: "
                    "if its port starts with TLS, as 465 does, put mode=ssl in the URL"
                )
            case smtplib.SMTPNotSupportedError():
                return (
                    "the mail server's port offers no STARTTLS: use another, or mailto:// for no encryption"
                )
            case smtplib.SMTPResponseException():
                return str(_refusal("the connection", error.smtp_code, error.smtp_error))
            case _:
                return f"cannot connect to the mail server: {error.strerror or error}"


def read_options(url: str, asset: AppriseAsset) -> dict[str, Any] | None:
    """Return Apprise's options for a mail URL, or None for another URL.

    A login that is an address is the default sender. Apprise would put its local part before the server's name, which
    most servers refuse."""
    options: dict[str, Any] = url_to_dict(url) or {}
    if options.get("schema") not in (NotifyEmail.protocol, NotifyEmail.secure_protocol):
        return None
    login = is_email(unquote(options.get("user") or ""))
    if login and not is_email(options["from_addr"]):  # `from` may be only a name
        options["from_addr"] = f"{options['from_addr'] or asset.app_id} <{login['full_email']}>"
    return {**options, "asset": asset}


def _log_in(smtp: smtplib.SMTP, user: str, password: str) -> None:
    """Raises _ServerFailure, without the original error's text, which may quote the password."""
    try:
        smtp.login(user, password)
    except smtplib.SMTPAuthenticationError as error:
        code = error.smtp_code
        raise _ServerFailure(f"the mail server refused the user name or password ({code})", code) from None
    except smtplib.SMTPNotSupportedError:
        raise _ServerFailure(
            "the mail server offers no login: use mailtos://, or omit the password"
        ) from None
    except UnicodeError:
        raise _ServerFailure("the mail user name and password must be ASCII") from None


def _refusal(subject: str, code: int, reply: bytes | str) -> _Failure:
    text = reply.decode(errors="replace") if isinstance(reply, bytes) else reply
    return _Failure(f"the mail server refused {subject} ({code} {' '.join(text.split())})", code)
