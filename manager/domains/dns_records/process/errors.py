"""Turns a provider's errors into text for the user."""

import json
import re
from collections.abc import Mapping
from urllib.parse import quote, quote_plus

import requests

from pyswarm.plumbing.printable import one_line

_MAX_TEXT = 400
_MIN_SECRET = 4
"""A shorter value is a number or a flag. Hiding it would garble the text."""
_NOT_SECRET = re.compile(r"(server|endpoint|entrypoint|region|server_id|zone_id)$")
_JSON_MESSAGE = re.compile(r'"(?:message|error|detail)":\s*"((?:[^"\\]|\\.)+)"')


class Refused(Exception):
    """An error whose text is complete."""


def describe(error: Exception, options: Mapping[str, str]) -> str:
    """Return an error as one line without the credentials, which some providers put into URLs or repeat."""
    text = _text(error)
    values = (value for name, value in options.items() if not _NOT_SECRET.search(name))
    secrets = {
        part for value in values for part in (value, value.rpartition(":")[2]) if len(part) >= _MIN_SECRET
    }
    for secret in sorted(secrets, key=len, reverse=True):
        quoted = json.dumps(secret)[1:-1]
        for form in (quote(secret, safe=""), quote_plus(secret), repr(secret)[1:-1], quoted, secret):
            text = text.replace(form, "***").replace(form.replace("/", "\\/"), "***")
    text = re.sub(r"\?\S+|(?<=://)[^/\s]*@", "", text)
    return one_line(text)[:_MAX_TEXT]


def _text(error: Exception) -> str:
    if isinstance(error, Refused):
        return str(error)
    failure = error if isinstance(error, requests.RequestException) else error.__cause__
    if isinstance(failure, requests.HTTPError) and (response := failure.response) is not None:
        detail = "; ".join(dict.fromkeys(_JSON_MESSAGE.findall(response.text))) or response.text
        text = f"HTTP status {response.status_code}: {detail}"
        return f"it refuses the credentials ({text})" if response.status_code in (401, 403) else text
    if isinstance(failure, requests.ConnectionError):
        cause = re.search(r"\[\w+[^]]*\][^'\")(]*", str(failure))
        return f"cannot connect: {cause[0] if cause else failure}"
    return f"{type(error).__name__}: {error}".removesuffix(": ")
