"""Sends one notification with Apprise, to email, Slack, a webhook or another of its services. This module runs as a
child process, so that the manager never loads that library.

Standard input has `{"url", "message": {"title", "body", "level"} or null}`, and standard output gets `{"service",
"error", "final"}`. An empty `service` means that the URL is invalid."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Mapping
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


class _Log(logging.Handler):
    """Collects Apprise's warnings, and the statuses of urllib3's requests other than GET. Apprise returns neither."""

    def __init__(self) -> None:
        super().__init__()
        self.texts: list[str] = []
        self.statuses: set[int] = set()
        for library in ("apprise", "urllib3"):
            logging.getLogger(library).addHandler(self)
        logging.getLogger("urllib3.connectionpool").setLevel(logging.DEBUG)

    def emit(self, record: logging.LogRecord) -> None:
        match record.name.partition(".")[0], record.args:
            case "urllib3", (_, _, _, method, _, _, int(status), _) if method != "GET":
                self.statuses.add(status)
            case library, _:
                if library == "apprise" and record.levelno >= logging.WARNING:
                    self.texts.append(record.getMessage())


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


def send(url: str, message: Mapping[str, str] | None) -> tuple[str, str, bool]:
    """Send a notification to an Apprise URL. If `message` is None, only validate the URL.

    Returns the service's name, such as "Slack", the error or "", and whether a retry would fail too."""
    try:
        service = _service(url)
    except ValueError:
        service = None
    if service is None:
        return "", _INVALID, True
    if message is None:
        return str(service.service_name), "", False
    if "overflow=" not in url:
        service.overflow_mode = apprise.OverflowMode.TRUNCATE
    log = _Log()
    as_text = service.resolve_format("text") == apprise.NotifyFormat.TEXT
    title, body = quote(str(service.service_name), message["title"], message["body"], as_text=as_text)
    sent = apprise.Apprise(service, asset=_ASSET).notify(
        title=title, body=body, notify_type=message["level"], body_format="text"
    )
    if log.statuses & {301, 302}:  # these are followed with a GET, which has no message
        return str(service.service_name), "the URL redirects, which loses the message: use its target", True
    error = " ".join(dict.fromkeys(log.texts)) or "the message was refused"
    return str(service.service_name), "" if sent else error, bool(log.statuses & _BAD_MESSAGE)


if __name__ == "__main__":
    name, error, final = send(**json.load(sys.stdin))
    sys.stdout.write(f"\n{json.dumps({'service': name, 'error': error, 'final': final})}\n")
