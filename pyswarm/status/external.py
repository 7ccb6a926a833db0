"""Classify the error output of other programs: registries, buildah, the OCI runtime and the C library.

These programs report errors only as text. The agent converts the text to an error code (see `pyswarm.status.codes`)
immediately, in the step that failed. Classifying a task's error text later would be unreliable. By then it may include
output from the container or its health check, which can look like one of these errors."""

from __future__ import annotations

import re

from pyswarm.status.codes import Code

MANIFEST_UNKNOWN = "manifest unknown"
"""A registry's error message for a tag or digest that it does not have, as the OCI distribution specification words it.
Docker's clients match on it."""
_DISK_FULL = "no space left on device"
_DENIED = re.compile(
    r"(?<![\w/.-])(unauthorized|authentication required|(?<!permission )denied)(?![\w/@-]|[:.]\w)"
)
"""A registry's refusal. The same words do not count as part of an image name or a URL. Later versions of buildah,
such as Debian 13's, leave out the registry's error code "unauthorized" and report only its message."""
_EXEC = re.compile(r'(exec: ".*?": |\bexec /\S*: |executable file )(?P<error>.*)', re.DOTALL)
"""How runc (Go's `exec.Error`) and crun report a command that they cannot run."""


def access_denied(output: str) -> bool:
    """Return whether buildah's error output says that a registry refused access."""
    return _DENIED.search(output.lower()) is not None


def pull_error(output: str) -> Code:
    """Classify an error that occurred while getting an image."""
    output = output.lower()
    if _DISK_FULL in output:
        return Code.DISK_FULL
    return Code.REGISTRY_DENIED if access_denied(output) else Code.IMAGE_UNAVAILABLE


def start_error(output: str) -> Code:
    """Classify an error that occurred while preparing or starting a container."""
    output = output.lower()
    if found := _EXEC.search(output):
        missing = "not found" in found["error"] or "no such file" in found["error"]
        return Code.COMMAND_NOT_FOUND if missing else Code.COMMAND_NOT_EXECUTABLE
    return Code.DISK_FULL if _DISK_FULL in output else Code.ERROR
