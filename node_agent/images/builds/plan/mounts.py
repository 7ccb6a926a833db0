"""Plans the mounts of RUN, with BuildKit's defaults."""

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import Literal

from node_agent.images.builds.plan.flags import parse_boolean, parse_choice
from node_agent.images.builds.plan.scope import Scope, rooted
from node_agent.images.builds.plan.steps import (
    BindMount,
    CacheMount,
    FromContext,
    Mount,
    Origin,
    SecretMount,
    SshMount,
    TmpfsMount,
)
from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import mount_fields

_Fields = Mapping[str, str]
_COMMON_FIELDS = ("type", "from", "source", "target", "ro", "rw", "id", "env")
_FIELDS_BY_TYPE = {
    "bind": (),
    "cache": ("sharing", "uid", "gid", "mode"),
    "tmpfs": ("size",),
    "secret": ("required", "uid", "gid", "mode"),
    "ssh": ("required", "uid", "gid", "mode"),
}
_BUILDAH_FIELDS = (
    *("z", "u", "relabel", "nosuid", "nodev", "noexec", "consistency", "bind-nonrecursive"),
    *("bind-propagation", "shared", "rshared", "private", "rprivate", "slave", "rslave"),
    *("tmpfs-size", "tmpfs-mode", "tmpcopyup"),
)
"""BuildKit refuses these. They only cause a warning, so that Dockerfiles which have built here still do."""
_SHARING: Sequence[Literal["shared", "private", "locked"]] = ("shared", "private", "locked")


def plan_mounts(flags: Sequence[str], scope: Scope) -> tuple[Mount, ...]:
    """Return the mounts for the unexpanded values of a step's `--mount` flags."""
    mounts: list[Mount] = []
    sockets = 0
    for flag in flags:
        fields = {name: scope.expand(value) for name, value in mount_fields(flag).items()}
        kind = parse_choice("--mount=type", fields.get("type", "bind"), list(_FIELDS_BY_TYPE))
        _check_names(fields, kind, scope)
        match kind:
            case "bind":
                mounts.append(_bind_mount(fields, scope))
            case "cache":
                mounts.append(_cache_mount(fields, scope))
            case "tmpfs":
                mounts.append(_tmpfs_mount(fields, scope))
            case "secret":
                mounts.append(_secret_mount(fields, scope))
            case _:
                mounts.append(_ssh_mount(fields, scope, sockets))
                sockets += 1
    return tuple(mounts)


def _check_names(fields: _Fields, kind: str, scope: Scope) -> None:
    for name in fields:
        if name in _BUILDAH_FIELDS:
            scope.outline.warnings.append(f"the option {name} of RUN --mount is ignored")
        elif name not in (*_COMMON_FIELDS, *_FIELDS_BY_TYPE[kind]):
            raise Invalid(f"--mount=type={kind} has no option {name!r}: correct or remove it")


def _bind_mount(fields: _Fields, scope: Scope) -> BindMount:
    return BindMount(
        target=_target(fields, scope),
        origin=_origin(fields, scope) or FromContext(),
        source=rooted(fields.get("source", "/")),
        read_only=_is_read_only(fields, default=True),
    )


def _cache_mount(fields: _Fields, scope: Scope) -> CacheMount:
    return CacheMount(
        target=_target(fields, scope),
        id=fields.get("id") or posixpath.normpath(fields.get("target", ".")),
        sharing=parse_choice("sharing", fields.get("sharing", "shared"), _SHARING),
        origin=_origin(fields, scope),
        source=rooted(fields.get("source", "/")),
        read_only=_is_read_only(fields, default=False),
        uid=_owner(fields, "uid"),
        gid=_owner(fields, "gid"),
        mode=_mode(fields, default="755"),
    )


def _tmpfs_mount(fields: _Fields, scope: Scope) -> TmpfsMount:
    size = parse_size(fields.get("size", "0"))
    if size is None:
        raise Invalid(f"size={fields['size']} is not a size, such as 64m")
    return TmpfsMount(
        target=_target(fields, scope), size=size or None, read_only=_is_read_only(fields, default=False)
    )


def _secret_mount(fields: _Fields, scope: Scope) -> SecretMount:
    name = fields.get("id") or fields.get("source") or posixpath.basename(fields.get("target", ""))
    if not name:
        raise Invalid("--mount=type=secret does not name a secret: add id=NAME")
    env = (fields["env"] or name) if "env" in fields else None
    has_file = env is None or fields.get("target")
    return SecretMount(
        id=name,
        target=_target(fields, scope, f"/run/secrets/{posixpath.basename(name)}") if has_file else None,
        env=env,
        required=_is_on(fields, "required"),
        uid=_owner(fields, "uid"),
        gid=_owner(fields, "gid"),
        mode=_mode(fields, default="400"),
    )


def _ssh_mount(fields: _Fields, scope: Scope, number: int) -> SshMount:
    return SshMount(
        id=fields.get("id") or "default",
        target=_target(fields, scope, f"/run/buildkit/ssh_agent.{number}"),
        required=_is_on(fields, "required"),
        uid=_owner(fields, "uid"),
        gid=_owner(fields, "gid"),
        mode=_mode(fields, default="600"),
    )


def _target(fields: _Fields, scope: Scope, default: str = ".") -> str:
    target = scope.absolute(fields.get("target") or default)
    if target == "/":
        raise Invalid("a mount cannot replace /: set its target, or a WORKDIR")
    return target


def _origin(fields: _Fields, scope: Scope) -> Origin | None:
    return scope.source(fields["from"]) if fields.get("from") else None


def _is_on(fields: _Fields, name: str) -> bool:
    return name in fields and parse_boolean(name, fields[name] or "true")


def _is_read_only(fields: _Fields, *, default: bool) -> bool:
    if "rw" in fields:
        return not _is_on(fields, "rw")
    return _is_on(fields, "ro") if "ro" in fields else default


def _owner(fields: _Fields, name: str) -> int:
    text = fields.get(name, "0")
    if not re.fullmatch("[0-9]{1,10}", text) or int(text) >= 2**32:
        raise Invalid(f"{name}={text} is not a numeric id, such as 1000")
    return int(text)


def _mode(fields: _Fields, *, default: str) -> int:
    text = fields.get("mode", default)
    if not re.fullmatch("0*[0-7]{1,4}", text):
        raise Invalid(f"mode={text} is not an octal mode, such as 0755")
    return int(text, 8)
