"""The images of `tests/databases` under the official images' own entrypoints, which this repository does not have.

Put these files in a directory, and name it in PYSWARM_OFFICIAL_ENTRYPOINTS:

- `postgres.sh`: `docker-entrypoint.sh` at the top of https://github.com/docker-library/postgres.
- `mariadb-10.11.sh` and `mariadb-11.8.sh`: `VERSION/docker-entrypoint.sh` of https://github.com/MariaDB/mariadb-docker.
"""

import json
import os
import tarfile
from pathlib import Path

import pytest

from tests.databases import images, packages, servers
from tests.databases.layers import Layer, find_libraries, write_archive

VARIABLE = "PYSWARM_OFFICIAL_ENTRYPOINTS"
needs_entrypoints = pytest.mark.skipif(VARIABLE not in os.environ, reason=f"needs {VARIABLE}: see {__name__}")
# Like Immich's, this image names a file in its CMD that only its entrypoint writes.
_WRITES_SETTINGS = """#!/bin/sh
printf '%s\\n' "shared_preload_libraries = LIBRARY" "listen_addresses = '*'" > /etc/generated.conf
exec docker-entrypoint.sh "$@"
"""


def load(cluster, *names: str) -> None:
    """Load images such as `postgres:13`, `postgres:15-alpine`, `postgres:17-pgaudit` or `mariadb:11.8`."""
    for name in names:
        engine, _, tag = name.partition(":")
        script = Path(os.environ[VARIABLE], "postgres.sh" if engine == "postgres" else f"{engine}-{tag}.sh")
        inputs = (images.archive("postgres:15").name, script.read_bytes(), Path(__file__).read_bytes())
        archive = packages.cached(
            f"official-{engine}-{tag}.tar",
            inputs,
            lambda path, name=name, script=script: _make(path, name, script),
        )
        cluster.cli("image", "load", "--input", str(archive))


def _make(path: Path, name: str, script: Path) -> None:
    plain, _, variant = name.partition("-")
    major = plain.partition(":")[2]
    layers = [path.with_name(f"{part}.tar") for part in ("base", "server", "official")]
    with tarfile.open(images.archive(plain if plain in images.IMAGES else "postgres:15")) as archive:
        archive.extractall(path.parent)
    settings = json.loads(path.with_name("config.json").read_text())["config"]
    if plain not in images.IMAGES:
        with tarfile.open(layers[1], "w") as file:
            settings = _add_old_postgres(Layer(file), major)

    with tarfile.open(layers[2], "w") as file:
        layer = Layer(file)
        layer.text("/usr/local/bin/docker-entrypoint.sh", script.read_text(), 0o755)
        if name.startswith("postgres"):
            (wrapper,) = packages.from_debian("libnss-wrapper", "bookworm").glob(
                "usr/lib/*/libnss_wrapper.so"
            )
            layer.copy(wrapper, "/usr/lib/libnss_wrapper.so")
        else:
            settings["Env"].append("MARIADB_INITDB_SKIP_TZINFO=1")
            _add_mariadb_programs(layer)
        if variant == "alpine":  # a locale that sorts by bytes stands in for musl
            layer.copy(Path("/usr/lib/locale/C.utf8/LC_COLLATE"), "/usr/lib/locale/en_US.utf8/LC_COLLATE")
            settings["Env"] = [entry.partition("-1.pgdg")[0] for entry in settings["Env"]]
        if variant in ("pgaudit", "timescaledb"):
            _add_extension(layer, major, variant)
            layer.text("/usr/local/bin/start.sh", _WRITES_SETTINGS.replace("LIBRARY", variant), 0o755)
            settings |= {
                "Entrypoint": ["start.sh"],
                "Cmd": ["postgres", "-c", "config_file=/etc/generated.conf"],
            }
    write_archive(path, name, layers, settings)


def _add_mariadb_programs(layer: Layer) -> None:
    """MariaDB's entrypoint needs pwgen, and options that busybox's programs lack."""
    programs = [Path("/usr/bin/find"), packages.from_debian("pwgen", "bookworm") / "usr/bin/pwgen"]
    for program in programs:
        layer.copy(program, f"/usr/local/bin/{program.name}")
    for library in find_libraries(programs):
        if library.name.startswith(("libselinux", "libpcre")):
            layer.copy(library, f"/usr/lib/{library.name}")


def _add_old_postgres(layer: Layer, major: str) -> dict[str, object]:
    """Like `servers.add_postgres`, for a version that conda-forge has without pgvector."""
    home = f"/usr/lib/postgresql/{major}"
    root = packages.from_conda_forge([f"postgresql={major}"], home)
    programs = [*root.glob("bin/pg_*"), *(root / "bin" / name for name in servers.POSTGRES_PROGRAMS)]
    modules = [path for path in root.glob("lib/*.so") if not path.name.startswith("lib")]
    servers._add_programs(layer, [*programs, *modules], root, home)
    servers._add_postgres_share(layer, root / "share", f"{home}/share", "/var/run/postgresql, /tmp")
    layer.link(f"{home}/share/zoneinfo", "/usr/share/zoneinfo")
    return servers._finish_postgres(layer, major, root / "bin/postgres")


def _add_extension(layer: Layer, major: str, name: str) -> None:
    """Add an extension that loads only through shared_preload_libraries. Debian has it for its own PostgreSQL."""
    root = packages.from_debian(f"postgresql-{major}-{name}", {"15": "bookworm", "17": "trixie"}[major])
    for file in (root / f"usr/lib/postgresql/{major}/lib").glob(f"{name}*.so"):
        layer.copy(file, f"/{file.relative_to(root)}")
    if name == "timescaledb":  # it needs its release's C library, with which the other programs run too
        for file in (*root.glob("usr/lib/*/lib[cm].so.6"), *root.glob("usr/lib/*/ld-linux*.so.?")):
            layer.copy(file, f"/{file.relative_to(root / 'usr')}")
        for loader in root.glob("usr/lib64/ld-linux*"):
            layer.copy(next(root.glob(f"usr/lib/*/{loader.name}")), f"/lib64/{loader.name}")
    share = f"/usr/share/postgresql/{major}" if major == "15" else f"/usr/lib/postgresql/{major}/share"
    for file in (root / f"usr/share/postgresql/{major}/extension").glob(f"{name}*"):
        layer.copy(file, f"{share}/extension/{file.name}")
