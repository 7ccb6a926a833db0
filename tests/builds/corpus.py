"""Read the corpus, lay out each build's context, and describe a built image in a comparable form."""

import gzip
import hashlib
import io
import os
import shutil
import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from pyswarm.api.node_commands import BuildImage
from tests.builds.archives import archive

HERE = Path(__file__).parent
CASES: Mapping[str, Mapping[str, Any]] = yaml.safe_load((HERE / "corpus.yml").read_text())
RECORDED = HERE / "buildkit.json"
FAILED = {"failed": True}
"""The description of a build that ends with an error."""

_BASE = """\
FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir -p /dev /etc /proc /run /sys /tmp && chmod 1777 /tmp \\
    && printf 'root:x:0:0::/root:/bin/sh\\napp:x:1000:1001::/home/app:/bin/sh\\n' > /etc/passwd \\
    && printf 'root:x:0:\\napp:x:1001:\\nextra:x:2000:app\\n' > /etc/group
"""
_MOUNT_POINTS = ("/etc/hostname", "/etc/hosts", "/etc/resolv.conf")
"""Empty files here do not count. No container sees them, because its own are mounted there."""
_CONFIG = (
    "Cmd Entrypoint Env ExposedPorts Healthcheck Labels OnBuild Shell StopSignal User Volumes WorkingDir"
)


def base_build(directory: Path) -> BuildImage:
    """Return the build of the image `base`, whose context is created in `directory`."""
    directory.mkdir(parents=True)
    shutil.copy("/bin/busybox", directory)
    (directory / "Dockerfile").write_text(_BASE)
    return BuildImage(context=str(directory), tags=("base",))


def builds(case: Mapping[str, Any], directory: Path) -> Iterator[BuildImage]:
    """Yield a case's builds in order, each after updating its context. The builds to compare have the tag `result`."""
    context, parent = directory / "context", directory / "parent"
    context.mkdir(parents=True)
    parent.mkdir()
    options: dict[str, Any] = {"args": {}, "labels": {}, "secrets": {}, "target": "", "platform": ""}
    if case.get("ssh"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"], check=True)
    for change in (case, *case.get("rebuilds", ())):
        if "base" in change:
            (parent / "Dockerfile").write_text(change["base"])
            yield BuildImage(context=str(parent), tags=("parent",))
        if "dockerfile" in change:
            (context / "Dockerfile").write_bytes(change["dockerfile"].encode())
        for name, entry in change.get("files", {}).items():
            write_entry(context, name, entry)
        for name, mode in change.get("modes", {}).items():
            (context / name).chmod(int(mode, 8))
        for name in ("args", "labels", "secrets"):
            merged = {**options[name], **change.get(name, {})}
            options[name] = {key: value for key, value in merged.items() if value is not None}
        options |= {name: change[name] for name in ("target", "platform") if name in change}
        yield BuildImage(
            context=str(context),
            tags=("result",),
            args=options["args"],
            labels=options["labels"],
            target=options["target"],
            platforms=(options["platform"],) if options["platform"] else (),
            secrets=tuple({"id": name, "value": value} for name, value in options["secrets"].items()),
            ssh=(f"default={directory / 'key'}",) if case.get("ssh") else (),
            additional_contexts={name: str(directory / name) for name in case.get("contexts", ())},
            no_cache=change.get("no_cache", False),
        )


def buildx_flags(request: BuildImage) -> list[str]:
    """Return the options of a request from `builds` as flags. Its secrets are written beside its context."""
    flags = [f"--target={request.target}", f"--no-cache={request.no_cache}"]
    flags += [f"--build-arg={name}={value}" for name, value in request.args.items()]
    flags += [f"--label={name}={value}" for name, value in request.labels.items()]
    flags += [f"--platform={platform}" for platform in request.platforms]
    flags += [f"--ssh={key}" for key in request.ssh]
    flags += [f"--build-context={name}={path}" for name, path in request.additional_contexts.items()]
    for secret in request.secrets:
        file = Path(request.context).with_name(f"secret-{secret['id']}")
        file.write_text(secret["value"])
        flags.append(f"--secret=id={secret['id']},src={file}")
    return flags


def write_entry(context: Path, name: str, entry: str | Mapping[str, Any] | None) -> None:
    path = context / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    match {"text": entry} if isinstance(entry, str) else entry:
        case {"link": target}:
            path.symlink_to(target)
        case {"hardlink": target}:
            path.hardlink_to(context / target)
        case {"directory": mode}:
            path.mkdir(int(mode, 8))
        case {"tar": members}:
            path.write_bytes(_archive(members))
        case {"archive": compression, "damage": damage}:
            path.write_bytes(archive(compression, damage))
        case {"text": text, **more}:
            path.write_text(text)
            os.chown(path, *map(int, more.get("owner", "0:0").split(":")))
            path.chmod(int(more.get("mode", "644"), 8))


def _archive(members: Mapping[str, str]) -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, text in members.items():
            info = tarfile.TarInfo(name)
            info.size, info.uid, info.gid = len(text), 11, 12
            tar.addfile(info, io.BytesIO(text.encode()))
    return gzip.compress(data.getvalue(), mtime=0)


def describe_config(inspected: Mapping[str, Any]) -> dict[str, Any]:
    config = {name: value for name in _CONFIG.split() if (value := inspected["Config"].get(name))}
    config["Env"] = sorted(config.get("Env", ()))
    config.setdefault("WorkingDir", "/")
    if inspected.get("Author"):
        config["Author"] = inspected["Author"]
    return config


def describe(inspected: Mapping[str, Any], files: tarfile.TarFile, request: BuildImage) -> Mapping[str, Any]:
    """Describe an image by its `image inspect` output and its root file system, without busybox and times."""
    config = describe_config(inspected)
    if request.platforms:
        config["Architecture"] = inspected["Architecture"]
    entries = ((os.path.normpath(f"/{member.name}"), member) for member in files)
    described = {
        path: _entry(files, member)
        for path, member in entries
        if path != "/" and not path.startswith("/bin/")
    }
    for path in _MOUNT_POINTS:
        if described.get(path, "").endswith(" ''"):
            del described[path]
    return {"config": config, "files": dict(sorted(described.items()))}


def _entry(files: tarfile.TarFile, member: tarfile.TarInfo) -> str:
    owner = f"{member.uid}:{member.gid}"
    if member.issym():
        return f"{owner} -> {member.linkname}"
    content = "directory" if member.isdir() else "special"
    if (member.isfile() or member.islnk()) and (file := files.extractfile(member)):
        data = file.read()
        if data.startswith(b"\x1f\x8b"):  # the compressed bytes depend on the version of zlib
            content = f"gzip of {hashlib.sha256(gzip.decompress(data)).hexdigest()[:12]}"
        else:
            content = repr(data.decode())
    return f"{owner} {member.mode & 0o7777:o} {content}"
