"""Classify the error output of other programs: registries, buildah, the OCI runtime and the C library.

These programs report errors only as text. The agent converts the text to an error code (see `pyswarm.status.codes`)
immediately, in the step that failed. Classifying a task's error text later would be unreliable. By then it may include
output from the container or its health check, which can look like one of these errors."""

import re
from collections.abc import Sequence

from pyswarm.status.codes import Code, PullProblem

MANIFEST_UNKNOWN = "manifest unknown"
"""A registry's error message for a tag or digest that it does not have, as the OCI distribution specification words it.
Docker's clients match on it."""
_UNKNOWN_IMAGE = re.compile(rf"{MANIFEST_UNKNOWN}|name unknown|repository name not known")
_DISK_FULL = "no space left on device"
_DENIED = re.compile(
    r"(?<![\w/.-])(unauthorized|authentication required|(?<!permission )denied)(?![\w/@-]|[:.]\w)"
)
"""A registry's refusal. The same words do not count as part of an image name or a URL. Later versions of buildah,
such as Debian 13's, leave out the registry's error code "unauthorized" and report only its message."""
_MIRROR_ERRORS = re.compile(r"\(mirrors also failed: \[.*?\]\): ", re.DOTALL)
"""What buildah puts before the registry's own error. A mirror may lack or refuse an image that exists."""
_OUTAGE = re.compile(
    r"(status:?|status code|from registry) (429|5\d\d)\b|toomanyrequests: |too many requests|dial tcp"
    r"|i/o timeout|handshake timeout|connection reset"
)
_PULL_PROBLEMS = {
    PullProblem.RATE_LIMIT: re.compile(
        r"(status:?|status code|from registry) 429\b|toomanyrequests: |too many requests"
    ),
    PullProblem.DOCKER_ZSTD: re.compile(r"unsupported docker v2s2 media type: \S*zstd"),
    PullProblem.CERTIFICATE: re.compile(r"x509: (certificate|cannot validate)"),
    PullProblem.PLAIN_HTTP: re.compile(r"server gave http response to https client"),
    PullProblem.PLATFORM: re.compile(r"no image found in (manifest list|image index) for architecture"),
}
_EXEC = re.compile(r'(exec: ".*?": |\bexec /\S*: |executable file )(?P<error>.*)', re.DOTALL)
"""How runc (Go's `exec.Error`) and crun report a command that they cannot run."""
_SHELL_NOT_FOUND = re.compile(
    r"^\S*sh: (?:(?:line )?\d+: )?(?P<program>\S+): (?:(?:command )?not found|(?P<path>No such file or directory))$",
    re.MULTILINE,
)
"""How dash, bash and BusyBox report a command that does not exist. Bash words a failed redirection like a missing path,
but then exits with 1."""
_NOT_FOUND_STATUS = 127
_ALTERNATIVE = re.compile(r"\|\|(?!\s*(?:exit\b|false\b))|;|\n")
"""Shell syntax with which a command line may succeed although one of its programs is missing."""


def _registry_error(output: str) -> str:
    return _MIRROR_ERRORS.sub("", output.lower())


def registry_unavailable(output: str) -> bool:
    """Return whether a registry could not be reached, has failed or limits its rate."""
    return _OUTAGE.search(_registry_error(output)) is not None and not image_refused(output)


def access_denied(output: str) -> bool:
    """Return whether buildah's error output says that a registry refused access."""
    return _DENIED.search(_registry_error(output)) is not None


def image_refused(output: str) -> bool:
    """Return whether a registry has answered that it lacks an image, or will not serve it.

    Docker Hub and others deny access to a repository that does not exist, so as not to reveal the private ones."""
    return _UNKNOWN_IMAGE.search(_registry_error(output)) is not None or access_denied(output)


def pull_error(output: str) -> Code:
    """Classify an error that occurred while getting an image."""
    output = output.lower()
    if _DISK_FULL in output:
        return Code.DISK_FULL
    return Code.REGISTRY_DENIED if access_denied(output) else Code.IMAGE_UNAVAILABLE


def pull_problem(output: str) -> PullProblem | None:
    """Return the cause of a failed pull, if it has its own remedy."""
    error = _registry_error(output)
    return next((problem for problem, pattern in _PULL_PROBLEMS.items() if pattern.search(error)), None)


def start_error(output: str) -> Code:
    """Classify an error that occurred while preparing or starting a container."""
    output = output.lower()
    if found := _EXEC.search(output):
        missing = "not found" in found["error"] or "no such file" in found["error"]
        return Code.COMMAND_NOT_FOUND if missing else Code.COMMAND_NOT_EXECUTABLE
    return Code.DISK_FULL if _DISK_FULL in output else Code.ERROR


def missing_program(argv: Sequence[str], exit_code: int, output: str) -> str:
    """Return the program without which the failed health check `argv` cannot pass, or "".

    Only a program that the check itself names counts. What a script calls may depend on how far the start has got."""
    not_found = exit_code == _NOT_FOUND_STATUS
    if not_found and argv[0] in output and start_error(output) == Code.COMMAND_NOT_FOUND:
        return argv[0]
    command = " ".join(argv).strip()
    answer = _SHELL_NOT_FOUND.search(output)
    if answer is None or (answer["path"] and not not_found) or _ALTERNATIVE.search(command):
        return ""
    return answer["program"] if answer["program"] in re.split(r"[\s|&()'\"`]+", command) else ""
