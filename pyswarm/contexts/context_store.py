"""Stores contexts, similar to those of `docker context`: named connections to remote managers, each with addresses and,
unless it uses SSH, a certificate.

`$PYSWARM_CONFIG` (default `~/.pyswarm`) holds `config.json`, with the name of the current context, and
`contexts/NAME/{meta.json,ca.pem,cert.pem,key.pem}`. Directories have mode 0700 and keys 0600. The context `default` is
the local manager's socket and has no directory."""

import contextlib
import json
import os
import re
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import cast
lazy import shutil

from pyswarm.errors import Conflict, Invalid, NotFound
lazy from pyswarm.host import durable
lazy from pyswarm.transport.rpc import TLS

DEFAULT = "default"
KNOWN_NODES = "nodes.json"
"""The file in a context's directory in which `pyswarm.contexts.known_nodes` stores the cluster's managers."""


@dataclass(frozen=True, slots=True)
class Context:
    name: str
    host: str
    description: str = ""


@dataclass(frozen=True, slots=True)
class Stored:
    """A context with its certificates, in PEM."""

    context: Context
    ca: bytes
    cert: bytes
    key: bytes


def home() -> Path:
    """Return the directory in which contexts are stored."""
    configured = os.environ.get("PYSWARM_CONFIG")
    return Path(configured) if configured else Path.home() / ".pyswarm"


def directory(name: str) -> Path:
    """Return a context's directory, which need not exist. Raises Invalid for a bad name."""
    if not re.fullmatch(r"[a-zA-Z0-9][a-zA-Z0-9_.+-]*", name):
        raise Invalid(
            f"context name {name!r} is invalid: start with a letter or digit, followed by letters, digits or _ . + -"
        )
    return home() / "contexts" / name


def current() -> str:
    """Return the name of the current context: $PYSWARM_CONTEXT, else the one set by `context use`, else `default`."""
    chosen = os.environ.get("PYSWARM_CONTEXT")
    if chosen:
        return chosen
    try:
        return json.loads((home() / "config.json").read_bytes()).get("currentContext") or DEFAULT
    except FileNotFoundError:
        return DEFAULT
    except (OSError, ValueError, AttributeError) as error:
        raise Invalid(
            f"cannot read {home() / 'config.json'} ({error}): run `pyswarm context use NAME` to write it again"
        ) from None


def load(name: str) -> Context:
    """Load a context by name. Raises NotFound, or Invalid if its file is damaged."""
    path = directory(name) / "meta.json"
    try:
        found = json.loads(path.read_bytes())
        return Context(name, found["host"], found.get("description", ""))
    except FileNotFoundError:
        raise NotFound(t"context {name!r}: context not found: see `pyswarm context ls`") from None
    except ValueError, KeyError, TypeError:
        raise Invalid(t"{path} is damaged: run `pyswarm context rm -f {name}`, and create it again") from None


def has_certificate(name: str) -> bool:
    """Return whether a context has a client certificate. Raises NotFound."""
    return (directory(load(name).name) / "cert.pem").exists()


def tls_of(name: str) -> TLS:
    """Load a context's TLS credentials for `pyswarm.client.Client`."""
    context_dir = directory(load(name).name)
    try:
        ca, cert, key = ((context_dir / f"{part}.pem").read_bytes() for part in ("ca", "cert", "key"))
    except FileNotFoundError as error:
        raise Invalid(f"context {name!r} is incomplete: {error.filename} is missing") from None
    return TLS(ca=ca, cert=cert, key=key)


def names() -> list[str]:
    """Return the names of all contexts, `default` first."""
    return [DEFAULT, *sorted(each.parent.name for each in home().glob("contexts/*/meta.json"))]


def stored(name: str) -> Stored:
    """Load a context with its certificates. Raises NotFound, or Invalid if it is incomplete."""
    context = load(name)
    if context.host.startswith("ssh://") and not has_certificate(name):
        return Stored(context, b"", b"", b"")
    tls = tls_of(name)
    return Stored(context, tls.ca, tls.cert, tls.key)


def create(new: Stored) -> None:
    """Store a new context. Raises Conflict if the name is taken."""
    name = new.context.name
    if name == DEFAULT or (directory(name) / "meta.json").exists():
        raise Conflict(f"context {name!r} already exists")
    _delete_directory(name)  # an interrupted run may have left certificates
    directory(name).mkdir(parents=True, mode=0o700)
    home().chmod(0o700)
    update(new)


def update(new: Stored) -> None:
    """Overwrite the stored context of the same name."""
    context_dir = directory(new.context.name)
    for name, data in (("ca.pem", new.ca), ("cert.pem", new.cert), ("key.pem", new.key)):
        if data:
            write_private(context_dir / name, data)
    with contextlib.suppress(NotFound):
        if load(new.context.name).host != new.context.host:
            forget_cluster(new.context.name)
    write_private(context_dir / "meta.json", json.dumps(asdict(new.context), indent=2).encode())


def forget_cluster(name: str) -> None:
    """Drop a context's cluster id and learned addresses, so that it accepts the cluster at its own address."""
    (directory(name) / KNOWN_NODES).unlink(missing_ok=True)


def write_private(path: Path, data: bytes) -> None:
    """Replace a file atomically, because other commands may be reading it. Only its owner can read it."""
    durable.write(path.resolve(), data)  # through a symlink, which a dotfile manager may have created


def packed(context: Stored) -> bytes:
    """Serialize a context to a single file, for import on another machine."""
    parts = {"ca": context.ca.decode(), "cert": context.cert.decode(), "key": context.key.decode()}
    return json.dumps({**asdict(context.context), **parts}, indent=1).encode() + b"\n"


def unpacked(data: bytes) -> Stored:
    """Parse a file written by `packed`. Raises Invalid for any other data."""
    try:
        found = cast("dict[str, str]", json.loads(data))
        context = Context(found["name"], found["host"], found.get("description", ""))
        return Stored(context, found["ca"].encode(), found["cert"].encode(), found["key"].encode())
    except ValueError, KeyError, TypeError, AttributeError:
        raise Invalid(
            "the file is not a pyswarm context: create one with `pyswarm context export` on a manager"
        ) from None


def write_new(path: Path, data: bytes) -> None:
    """Write a file that only its owner can read. Raises Conflict if the file exists."""
    try:
        path.touch(0o600, exist_ok=False)
    except FileExistsError:
        raise Conflict(f"{path} already exists: choose another file name") from None
    write_private(path, data)


def use(name: str) -> None:
    """Make `name` the current context. Raises NotFound."""
    if name != DEFAULT:
        load(name)
    home().mkdir(parents=True, exist_ok=True, mode=0o700)
    write_private(home() / "config.json", json.dumps({"currentContext": name}).encode())


def remove(name: str, *, force: bool = False) -> None:
    """Delete a context. Raises NotFound, and Conflict for the current one unless `force`."""
    if name == DEFAULT:
        raise Invalid('context "default" cannot be removed')
    with contextlib.suppress(Invalid):  # a damaged context can be removed too
        load(name)
    if name == current():
        if not force:
            raise Conflict(
                f"context {name!r} is in use, set another one with `pyswarm context use` or use --force"
            )
        use(DEFAULT)
    _delete_directory(name)


def _delete_directory(name: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(directory(name))
