"""Requests the URL on standard input. Runs as a child process, which the manager can kill if the server stalls.

An error never quotes the URL, which is a secret."""

from __future__ import annotations

import sys
from http.client import HTTPException
from urllib.error import HTTPError, URLError
from urllib.request import Request, build_opener

from pyswarm.host.dialing_urllib import DialingHandler


def ping(url: str) -> str | None:
    """Return why the request failed, or None."""
    try:
        request = Request(url, headers={"User-Agent": "pyswarm"})
        build_opener(DialingHandler()).open(request, timeout=None).close()
    except HTTPError as error:
        error.close()
        return f"the server answered with status {error.code}"
    except URLError as error:
        return f"cannot connect: {error.reason}"
    except (OSError, ValueError, HTTPException) as error:
        return f"the request failed ({type(error).__name__})"
    return None


if __name__ == "__main__":
    sys.exit(ping(sys.stdin.read()))
