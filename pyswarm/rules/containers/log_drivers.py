"""The supported log drivers and their options, shared by Compose files, commands and managers. Does no I/O.

Every driver except `none` keeps the log on the node, so that it can be read and followed. The `FORWARDING` drivers also
forward each line."""

from collections.abc import Mapping
from urllib.parse import urlsplit

from pyswarm.specs import Driver
lazy from pyswarm.rules.containers import log_tags

KEEPING = ("json-file", "local", "k8s-file", "none")
_COMMON = frozenset(("max-size", "max-file", "compress", "mode", "max-buffer-size")) | {
    *("tag", "labels", "labels-regex", "env", "env-regex"),
    *("cache-disabled", "cache-max-file", "cache-max-size", "cache-compress"),
}
_TLS = ("syslog-tls-ca-cert", "syslog-tls-cert", "syslog-tls-key", "syslog-tls-skip-verify")
FORWARDING: Mapping[str, frozenset[str]] = {
    "syslog": frozenset(("syslog-address", "syslog-facility", "syslog-format", *_TLS)),
    "journald": frozenset(),
    "gelf": frozenset(("gelf-address", "gelf-compression-type", "gelf-compression-level"))
    | {"gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"},
    "fluentd": frozenset(
        ("fluentd-address", "fluentd-async", "fluentd-async-connect", "fluentd-buffer-limit")
    )
    | {"fluentd-retry-wait", "fluentd-max-retries", "fluentd-sub-second-precision", "fluentd-request-ack"}
    | {"fluentd-async-reconnect-interval", "fluentd-write-timeout"},
}
"""The options specific to each driver, as in Docker."""
_ADDRESSES = {
    "syslog-address": ("udp", "tcp", "tcp+tls", "unix", "unixgram"),
    "gelf-address": ("udp", "tcp"),
    "fluentd-address": ("tcp", "tls", "unix"),
}
FACILITIES = (
    *("kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp"),
    *("", "", "", "", *(f"local{number}" for number in range(8))),
)
"""Syslog facility names, indexed by number."""
_CHOICES = {
    "syslog-format": ("rfc3164", "rfc5424", "rfc5424micro"),
    "gelf-compression-type": ("gzip", "zlib", "none"),
}


def problem(driver: Driver) -> str:
    """Return why the log configuration is invalid, or "" if it is valid."""
    if driver.name in ("", *KEEPING):
        return ""
    known_options = FORWARDING.get(driver.name)
    if known_options is None:
        known = ", ".join((*KEEPING, *FORWARDING))
        return f"there is no log driver {driver.name!r}: use one of {known}"
    for key, value in driver.options.items():
        if key not in known_options and key not in _COMMON:
            return f"the log driver {driver.name} has no option {key!r}"
        if key in _ADDRESSES and not _readable(value):
            return f"{key} is not an address: write tcp://HOST:PORT, with an IPv6 address in brackets"
        if key in _ADDRESSES and _scheme(key, value) not in _ADDRESSES[key]:
            schemes = ", ".join(f"{scheme}://" for scheme in _ADDRESSES[key])
            return f"{key} must begin with one of {schemes}"
        if key == "tag" and (text := log_tags.problem(value)):
            return f"tag: {text}"
        if key in _CHOICES and value not in _CHOICES[key]:
            return f"{key} is not one of {', '.join(_CHOICES[key])}"
    if facility_number(driver.options.get("syslog-facility", "daemon")) is None:
        return "syslog-facility is not a facility, such as daemon or local0"
    return (
        ""
        if driver.name != "gelf" or driver.options.get("gelf-address")
        else "gelf needs the option gelf-address"
    )


def _readable(address: str) -> bool:
    try:
        return urlsplit(address if "://" in address else f"//{address}").port != 0
    except ValueError:
        return False


def _scheme(key: str, address: str) -> str:
    if key == "fluentd-address" and "://" not in address:
        return "tcp"
    return urlsplit(address).scheme


def facility_number(text: str) -> int | None:
    """Return a syslog facility's number from its name or number, or None if it is invalid."""
    if text.isdecimal():
        return int(text) if int(text) < len(FACILITIES) else None
    return FACILITIES.index(text) if text and text in FACILITIES else None
