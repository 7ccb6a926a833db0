"""Sends one notification with Apprise, to email, Slack, a webhook or another of its services. This module runs as a
child process, so that the manager never loads that library.

Standard input has `{"url", "message": {"title", "body", "level"} or null}`, and standard output gets `{"service",
"error", "final"}`. An empty `service` means that the URL is invalid."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from urllib.parse import urlsplit

import apprise

from manager.notifications.quoting import quote

_ASSET = apprise.AppriseAsset(
    app_id="pyswarm", app_desc="pyswarm", image_url_mask="", image_url_logo="", image_path_mask=False
)
_INVALID = (
    "this is not a notification URL that Apprise accepts: use one such as mailtos://USER:PASSWORD@HOST, "
    "slack://TOKEN/CHANNEL, ntfys://HOST/TOPIC, or a webhook's https:// URL"
)
_BAD_MESSAGE = {400, 413, 414, 422}
"""The HTTP statuses that refuse this message rather than the channel."""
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


@dataclass(frozen=True, slots=True)
class _Failure:
    text: str
    statuses: set[int]
    """The HTTP statuses that Apprise names. A URL with several recipients can have several."""


def _json_webhook(url: str) -> apprise.NotifyBase | None:
    """Return the service that posts JSON to an http(s) URL."""
    parts = urlsplit(url)
    service = apprise.Apprise.instantiate(
        f"{parts.scheme.replace('http', 'json')}://{parts.netloc}", asset=_ASSET
    )
    if service is not None:
        # Apprise would decode the path and the query, and take the query for its own options.
        service.fullpath = f"{parts.path}?{parts.query}" if parts.query else parts.path
    return service


def _service(url: str) -> apprise.NotifyBase | None:
    found = apprise.Apprise.instantiate(url, asset=_ASSET)
    if found is None and url.startswith(("http://", "https://")):
        return _json_webhook(url)
    return found


def _attempt(
    service: apprise.NotifyBase, message: Mapping[str, str], *, follow_redirects: bool
) -> _Failure | None:
    service.redirects = follow_redirects
    as_text = service.resolve_format("text") == apprise.NotifyFormat.TEXT
    title, body = quote(str(service.service_name), message["title"], message["body"], as_text=as_text)
    sender = apprise.Apprise(service, asset=_ASSET)
    with sender.notify(title=title, body=body, notify_type=message["level"], body_format="text") as result:
        if result:
            return None
        warnings = dict.fromkeys(entry.message for entry in result.logs())
    statuses = {int(match[1]) for warning in warnings if (match := _STATUS.search(warning))}
    return _Failure(" ".join(warnings) or "the message was refused", statuses)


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
    if may_follow and failure.statuses & _REDIRECTS_WITH_BODY:
        return _attempt(service, message, follow_redirects=True)
    return failure


def send(url: str, message: Mapping[str, str] | None) -> tuple[str, str, bool]:
    """Send a notification to an Apprise URL. If `message` is None, only validate the URL.

    Returns the service's name, such as "Slack", the error or "", and whether a retry would fail too."""
    try:
        service = _service(url)
    except ValueError:
        service = None
    if service is None:
        return "", _INVALID, True
    name = str(service.service_name)
    if message is None:
        return name, "", False
    if "overflow=" not in url:
        service.overflow_mode = apprise.OverflowMode.TRUNCATE
    failure = _deliver(service, message)
    if failure is None:
        return name, "", False
    if failure.statuses & _REDIRECTS_WITHOUT_BODY:
        return name, "the URL redirects, which loses the message: use its target", True
    return name, failure.text, bool(failure.statuses & _BAD_MESSAGE)


if __name__ == "__main__":
    name, error, final = send(**json.load(sys.stdin))
    sys.stdout.write(f"\n{json.dumps({'service': name, 'error': error, 'final': final})}\n")
