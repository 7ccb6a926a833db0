"""Registry credentials, stored where `docker login` stores them: in Docker's config.json, or in a credential store
through its credential helper."""

import base64
import json
import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

from pyswarm.errors import Invalid, NotFound
from pyswarm.host import durable, user_files
from pyswarm.images import registries
from pyswarm.images.references import registry_of
from pyswarm.images.registries import key
from pyswarm.plumbing import user_text
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ServiceSpec

HELPER_TIMEOUT = 30.0
_GOOGLE_TOKEN_USERS = ("oauth2accesstoken", "_dcgcloud_token")
"""The user names of a Google access token, from `docker login` and from Google's credential helpers."""
_SHORT_LIFETIME = 7 * 24 * 3600
"""A token that expires within this many seconds gets a warning."""


@dataclass(frozen=True, slots=True)
class Login:
    """Credentials for a registry: a user name and password, or an identity token."""

    username: str = ""
    password: str = ""
    token: str = ""


def config_path() -> Path:
    """Return the path of this user's Docker configuration file."""
    return Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker") / "config.json"


def read_config() -> dict[str, Any]:
    """Return this user's Docker configuration, which is empty without a file. Raises Invalid."""
    path = config_path()
    try:
        found: Any = json.loads(user_text.decode(user_files.read(path), f"the Docker configuration {path}"))
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise Invalid(f"cannot read the Docker configuration {path}: {error}") from None
    if not isinstance(found, dict):
        raise Invalid(f"cannot read the Docker configuration {path}: it is not a JSON object")
    return cast("dict[str, Any]", found)


def _write(config: Mapping[str, Any]) -> None:
    path = config_path()
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    durable.write(path, json.dumps(config, indent="\t").encode())


def _helper(config: Mapping[str, Any], server: str) -> str:
    helpers = cast("Mapping[str, str]", config.get("credHelpers") or {})
    return str(helpers.get(server) or config.get("credsStore") or "")


def _call(helper: str, verb: str, stdin: str) -> str:
    program = f"docker-credential-{helper}"
    try:
        done = subprocess.run(
            [program, verb], input=stdin, capture_output=True, text=True, timeout=HELPER_TIMEOUT, check=False
        )
    except FileNotFoundError:
        raise Invalid(
            f"the credential helper {program}, configured in {config_path()}, is not installed"
        ) from None
    except OSError as error:
        raise Invalid(f"cannot run {program}: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise Invalid(f"{program} {verb} did not respond within {HELPER_TIMEOUT:.0f} s") from None
    if done.returncode:
        text = (done.stdout or done.stderr).strip()
        if "not found" in text:
            raise NotFound(text)
        raise Invalid(f"{program} {verb} failed: {text}")
    return done.stdout


def find(server: str) -> Login:
    """Return the login for a registry, or an empty Login if there is none."""
    config, name = read_config(), key(server)
    helper = _helper(config, name)
    if helper:
        try:
            response = json.loads(_call(helper, "get", name))
        except NotFound:
            return Login()
        except ValueError:
            raise Invalid(
                f"cannot read the registry login: `docker-credential-{helper} get` did not print valid JSON"
            ) from None
        if response.get("Username") == "<token>":
            return Login(token=response.get("Secret", ""))
        return Login(username=response.get("Username", ""), password=response.get("Secret", ""))
    auths = cast("Mapping[str, Mapping[str, str]]", config.get("auths") or {})
    for address, entry in auths.items():
        if key(address) == name:
            return _decode_login(entry)
    return Login()


def _decode_login(entry: Mapping[str, str]) -> Login:
    token = entry.get("identitytoken") or ""
    if not entry.get("auth"):
        return Login(username=entry.get("username", ""), password=entry.get("password", ""), token=token)
    try:
        user, _, password = base64.b64decode(entry["auth"]).decode().partition(":")
    except ValueError as error:
        raise Invalid(f"a login in {config_path()} is corrupt: {error}") from None
    return Login(username=user, password=password.rstrip("\0"), token=token)


def store(server: str, login: Login) -> bool:
    """Store a login. Returns whether a credential helper holds it; otherwise it is in the file, unencrypted."""
    config, name = read_config(), key(server)
    helper = _helper(config, name)
    auths = dict(cast("Mapping[str, Any]", config.get("auths") or {}))
    if helper:
        secret = {
            "ServerURL": name,
            "Username": login.username or "<token>",
            "Secret": login.token or login.password,
        }
        _call(helper, "store", json.dumps(secret))
        auths[name] = {}
    else:
        auths[name] = {"auth": base64.b64encode(f"{login.username}:{login.password}".encode()).decode()}
    _write({**config, "auths": auths})
    return bool(helper)


def erase(server: str) -> bool:
    """Remove a login. Returns whether there was one."""
    config, name = read_config(), key(server)
    auths = dict(cast("Mapping[str, Any]", config.get("auths") or {}))
    known = [each for each in auths if key(each) == name]
    if not known:
        return False
    helper = _helper(config, name)
    if helper:
        _call(helper, "erase", name)
    for address in known:
        del auths[address]
    _write({**config, "auths": auths})
    return True


def registry_auths(warn: Callable[[str], object]) -> dict[str, str]:
    """Return X-Registry-Auth for every registry that has a login, since a build may need any of them.

    A login that cannot be read is skipped with a warning: most builds do not need it."""
    config = read_config()
    servers = dict.fromkeys(key(each) for name in ("auths", "credHelpers") for each in config.get(name) or {})
    found: dict[str, str] = {}
    for server in servers:
        try:
            found[server] = _header(server)
        except Invalid as error:
            warn(f"building without the login for {server}: {error}")
    return {server: header for server, header in found.items() if header}


def registry_auth(image: str) -> str:
    """Return the X-Registry-Auth value for an image's registry, or "" if there is no login for it."""
    registry = registry_of(image)
    return _header(key(registry)) if registry else ""


def with_login(spec: ServiceSpec, logins: Mapping[str, str] | None = None) -> ServiceSpec:
    """Return the spec with the login for its image's registry, from `logins` or else from Docker's configuration."""
    image = spec.task.container.image
    if logins is None:
        login = registry_auth(image)
    else:
        login = logins.get(key(registry), "") if (registry := registry_of(image)) else ""
    return replace(spec, task=replace(spec.task, registry_auth=login))


def expiry_warnings(services: Sequence[ServiceSpec]) -> list[str]:
    """Return a warning for each registry whose login, as the services store it, is known to be short-lived."""
    logins = {(registry_of(spec.task.container.image), spec.task.registry_auth) for spec in services}
    lifetimes = {server: end for server, header in logins if header and (end := _lifetime(server, header))}
    return [
        f"the login for {server} expires {lifetime}: after that, pulls, auto_update and deploys from git need "
        "another deploy with --with-registry-auth"
        for server, lifetime in sorted(lifetimes.items())
    ]


def _lifetime(server: str, header: str) -> str:
    """Return when the login in an X-Registry-Auth header expires, or "" if it is not known to."""
    if ".dkr.ecr" in server or ".dkr-ecr" in server or server == "public.ecr.aws":
        return "within 12 hours"
    login = _json_object(header)
    user, secret = str(login.get("username")), str(login.get("identitytoken") or login.get("password"))
    if user in _GOOGLE_TOKEN_USERS:
        return "within an hour"
    if user == "gitlab-ci-token" or secret.startswith("ghs_"):  # GitHub's workflow and app tokens
        return "with its CI job"
    # A JSON Web Token, such as that of `az acr login`, states its expiry.
    expiry = _json_object(secret.split(".")[1]).get("exp") if secret.count(".") == 2 else None
    if isinstance(expiry, int) and 0 < expiry < SystemClock().now() + _SHORT_LIFETIME:
        return time.strftime("on %Y-%m-%d at %H:%M UTC", time.gmtime(expiry))
    return ""


def _json_object(encoded: str) -> Mapping[str, object]:
    """Decode a JSON object in base64. Returns {} for anything else."""
    with suppress(ValueError, RecursionError):
        if isinstance(decoded := json.loads(base64.urlsafe_b64decode(encoded + "==")), dict):
            return cast("Mapping[str, object]", decoded)
    return {}


def _header(server: str) -> str:
    login = find(server)
    if login == Login():
        return ""
    body = {"username": login.username, "password": login.password, "serveraddress": server}
    if login.token:
        body["identitytoken"] = login.token
    return registries.header(body)
