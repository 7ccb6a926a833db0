"""Tells where this machine's pyswarm came from."""

import json
from collections.abc import Mapping
from importlib import metadata
from typing import Any

from pyswarm.self_update import home


def is_from_apt() -> bool:
    """Return whether this process runs on a machine that began with the Debian package."""
    return home.own_version() is not None and (home.HOME / "package").exists() and not home.ORIGIN.exists()


def pip_origin() -> Mapping[str, Any]:
    """Return the source from which pip installed pyswarm (PyPA's direct_url.json), or {} if it has none on record."""
    if home.own_version() is None:
        return recorded_origin(metadata.distribution("pyswarm"))
    return json.loads(home.ORIGIN.read_text()) if home.ORIGIN.exists() else {}


def recorded_origin(installed: metadata.Distribution) -> Mapping[str, Any]:
    # 0.10.0's installer has pip install an uploaded file, and keeps the real source in origin.json.
    return json.loads(installed.read_text("origin.json") or installed.read_text("direct_url.json") or "{}")
