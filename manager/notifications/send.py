"""Sends one notification with Apprise, to email, Slack, a webhook or another of its services. This module runs as a
child process, so that the manager never loads that library.

Standard input has the arguments of `send` as JSON, and standard output gets the `Outcome`. A request with only a `url`
gets `{"service": NAME}`. An invalid URL gets `{"invalid": REASON}`."""

import json
import logging
import re
import sys
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass
from http import HTTPStatus
from urllib.parse import urlsplit

import apprise
import requests
from apprise.plugins.email import NotifyEmail

from manager.notifications.mail import Mail, read_options
from manager.notifications.outcome import Outcome
from manager.notifications.quoting import quote
from pyswarm.errors import Invalid
from pyswarm.transport.requests_trust import trust_system_cas

_ASSET = apprise.AppriseAsset(
    app_id="pyswarm", app_desc="pyswarm", image_url_mask="", image_url_logo="", image_path_mask=False
)
_INVALID = (
    "this is not a notification URL that Apprise accepts: use one such as mailtos://USER:PASSWORD@HOST, "
    "slack://TOKEN/CHANNEL, ntfys://HOST/TOPIC, or a webhook's https:// URL"
)
_ENCODING = "In a user name or password, write / as %2F, # as %23, ? as %3F and @ as %40"
_PERMANENT = {400, 401, 403, 405, 410, 413, 414, 415, 422}
"""The HTTP statuses that a retry would get again. 404 is not one: proxies send it while the service restarts."""
_REDIRECTS_WITHOUT_BODY = {HTTPStatus.MOVED_PERMANENTLY, HTTPStatus.FOUND}
_REDIRECTS_WITH_BODY = {HTTPStatus.TEMPORARY_REDIRECT, HTTPStatus.PERMANENT_REDIRECT}
_SERVICES_USING_GET = {
    "BlueSky",
    "CallMeBot",
    "Clickatell",
    "Enigma2",
    "Matrix",
    "Nostr",
    "Notifico",
    "SMS Manager",
    "VoIPms",
}
"""These send the message, or discover their server, with a GET, which any redirect preserves."""
_STATUS = re.compile(r"\berror=([345]\d\d)(?:\d\d)?\.?$")
"""The end of Apprise's warning about a refusal. Its result has no field for the HTTP status. ntfy adds two digits."""
_SENT = re.compile(r"\bsent\b", re.IGNORECASE)
"""Apprise's note about a target that got the message. Its result has no field for single targets either."""


@dataclass(frozen=True, slots=True)
class _Failure:
    text: str
    statuses: set[int]
    """The HTTP statuses. A URL with several targets can have several."""
    is_partial: bool = False
    """Whether another of the URL's targets got the message."""


@dataclass(frozen=True, slots=True)
class _Webhook:
    """An http(s) URL that belongs to none of Apprise's services."""

    url: str
    settings: apprise.NotifyBase
    """Apprise's JSON service for the same host, with its name, credentials and limits."""


class _BodyPreservingSession(requests.Session):
    """Follows only the redirects that repeat a POST with its body."""

    def get_redirect_target(self, resp: requests.Response) -> str | None:
        return super().get_redirect_target(resp) if resp.status_code in _REDIRECTS_WITH_BODY else None


def _destination(url: str) -> apprise.NotifyBase | _Webhook:
    """Raises Invalid if nothing can be sent to the URL."""
    with suppress(ValueError):
        service = apprise.Apprise.instantiate(read_options(url, _ASSET) or url, asset=_ASSET)
        if isinstance(service, NotifyEmail) and not service.smtp_host:
            raise Invalid(f"this mail URL names no server. {_ENCODING}")
        if service is not None:
            return service
        if url.startswith(("http://", "https://")):
            settings = apprise.Apprise.instantiate(f"json://{urlsplit(url).netloc}", asset=_ASSET)
            if settings is not None:
                return _Webhook(url, settings)
    raise Invalid(f"{_INVALID}. {_ENCODING}")


def _post(webhook: _Webhook, message: Mapping[str, str]) -> _Failure | None:
    """Post what Apprise's JSON service would. That service alters the URL's query, and hides redirects."""
    settings = webhook.settings
    title, body = quote(str(settings.service_name), message["title"], message["body"], as_text=True)
    payload = {
        "version": "1.0",
        "title": title,
        "message": body[: settings.body_maxlen],
        "attachments": [],
        "type": message["level"],
    }
    try:
        with _BodyPreservingSession() as session:
            response = session.post(
                webhook.url,
                json=payload,
                headers={"User-Agent": settings.app_id},
                auth=settings.request_auth,
                timeout=settings.request_timeout,
            )
    except requests.RequestException as error:  # its text would reveal the URL
        return _Failure(f"cannot reach the webhook at {settings.host} ({type(error).__name__})", set())
    status = response.status_code
    if status < HTTPStatus.MULTIPLE_CHOICES or status == HTTPStatus.SEE_OTHER:
        return None
    return _Failure(f"the webhook answered with status {status}", {status})


def _attempt(
    service: apprise.NotifyBase, message: Mapping[str, str], *, follow_redirects: bool
) -> _Failure | None:
    service.redirects = follow_redirects
    as_text = service.resolve_format("text") == apprise.NotifyFormat.TEXT
    title, body = quote(str(service.service_name), message["title"], message["body"], as_text=as_text)
    logging.getLogger(apprise.LOGGER_NAME).setLevel(logging.INFO)  # `log_level` only filters what is logged
    sender = apprise.Apprise(service, asset=_ASSET)
    with sender.notify(
        title=title, body=body, notify_type=message["level"], body_format="text", log_level=logging.INFO
    ) as result:
        if result:
            return None
        entries = list(result.logs())
    warnings = dict.fromkeys(entry.message for entry in entries if entry.level != "INFO")
    statuses = {int(match[1]) for warning in warnings if (match := _STATUS.search(warning))}
    was_sent = any(entry.level == "INFO" and _SENT.search(entry.message) for entry in entries)
    return _Failure(" ".join(warnings) or "the message was refused", statuses, was_sent and len(service) > 1)


def _deliver(service: apprise.NotifyBase, message: Mapping[str, str]) -> _Failure | None:
    """Send the message, and follow a redirect only if that preserves it.

    After a 301 or 302, Apprise would repeat a POST as a GET without the message, and report success. It follows
    all redirects or none, so only the first of a chain can be judged."""
    may_follow = bool(service.redirects)  # the URL can forbid it
    if str(service.service_name) in _SERVICES_USING_GET or getattr(service, "method", None) == "GET":
        return _attempt(service, message, follow_redirects=may_follow)
    failure = _attempt(service, message, follow_redirects=False)
    # A 303 points to the result of a POST that was accepted.
    if failure is None or failure.statuses == {HTTPStatus.SEE_OTHER}:
        return None
    if may_follow and failure.statuses & _REDIRECTS_WITH_BODY and not failure.is_partial:
        return _attempt(service, message, follow_redirects=True)
    return failure


def _judge(failure: _Failure | None) -> Outcome:
    if failure is None:
        return Outcome(accepted=True)
    if failure.is_partial:
        # Apprise cannot address a single target, so a retry would repeat the message for the others.
        return Outcome(accepted=True, refusal=f"only a part of the targets got a message: {failure.text}")
    if failure.statuses & _REDIRECTS_WITHOUT_BODY:
        return Outcome(refusal="the URL redirects, which loses the message: use its target")
    if failure.statuses and failure.statuses <= _PERMANENT:
        return Outcome(refusal=failure.text)
    return Outcome(error=failure.text, throttled=HTTPStatus.TOO_MANY_REQUESTS in failure.statuses)


def identify(url: str) -> str:
    """Return the name of the URL's service, such as "Slack". Raises Invalid."""
    destination = _destination(url)
    service = destination.settings if isinstance(destination, _Webhook) else destination
    return str(service.service_name)


def send(
    url: str, message: Mapping[str, str], only: Collection[str] = (), held: Collection[str] = ()
) -> Outcome:
    """Send a message, which has a title, a body and a level. See `Mail` for `only` and `held`. Raises Invalid."""
    destination = _destination(url)
    if isinstance(destination, _Webhook):
        return _judge(_post(destination, message))
    if options := read_options(url, _ASSET):
        mail = Mail(only, held, **options)
        failure = _deliver(mail, message)
        return mail.outcome or _judge(failure)  # it has no outcome if the mail could not be composed
    if "overflow=" not in url:
        destination.overflow_mode = apprise.OverflowMode.TRUNCATE
    return _judge(_deliver(destination, message))


if __name__ == "__main__":
    trust_system_cas()
    request = json.load(sys.stdin)
    try:
        answer = asdict(send(**request)) if "message" in request else {"service": identify(**request)}
    except Invalid as error:
        answer = {"invalid": str(error)}
    sys.stdout.write(f"\n{json.dumps(answer)}\n")
