"""Fills each server's layer, with the paths, users and settings of its official image."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.databases import packages
from tests.databases.layers import Layer, find_libraries

ENTRYPOINTS = Path(__file__).with_name("entrypoints")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SERVER_USER = 999
POSTGRES_PROGRAMS = (
    *("postgres", "initdb", "psql", "pgbench", "createdb", "createuser", "dropdb", "dropuser"),
    *("reindexdb", "vacuumdb"),
)
"""Those whose names do not begin with `pg_`."""
MYSQL_PROGRAMS = ("mysqld", "mysql", "mysqladmin", "mysqldump", "my_print_defaults")
MARIADB_PROGRAMS = {
    "sbin/mariadbd": "mysqld",
    "bin/mariadb": "mysql",
    "bin/mariadb-admin": "mysqladmin",
    "bin/mariadb-check": "mysqlcheck",
    "bin/mariadb-dump": "mysqldump",
    "bin/mariadb-install-db": "mysql_install_db",
    "bin/mariadb-upgrade": "mysql_upgrade",
}
"""With their old names, which the official images have until version 10."""
MONGO_PROGRAMS = ("mongod", "mongodump", "mongorestore", "mongoexport", "mongoimport")
MY_CNF = """[mysqld]
datadir=/var/lib/mysql
socket=/var/run/mysqld/mysqld.sock
pid-file=/var/run/mysqld/mysqld.pid
host-cache-size=0
skip-name-resolve
character-set-server=utf8mb4
{settings}
[client]
socket=/var/run/mysqld/mysqld.sock

!includedir /etc/mysql/conf.d/
"""


def add_postgres(major: str, layer: Layer) -> dict[str, object]:
    home = f"/usr/lib/postgresql/{major}"
    root = packages.from_conda_forge([f"postgresql={major}", "pgvector"], home)
    programs = [*root.glob("bin/pg_*"), *(root / "bin" / name for name in POSTGRES_PROGRAMS)]
    modules = [path for path in root.glob("lib/*.so") if not path.name.startswith("lib")]
    _add_programs(layer, [*programs, *modules, root / "lib/libpqwalreceiver.so"], root, home)
    _add_postgres_share(layer, root / "share", f"{home}/share", "/var/run/postgresql, /tmp")
    layer.link(f"{home}/share/zoneinfo", "/usr/share/zoneinfo")
    layer.link(f"/usr/share/postgresql/{major}", f"{home}/share")
    return _finish_postgres(layer, major, root / "bin/postgres")


def add_installed_postgres(major: str, layer: Layer) -> dict[str, object]:
    home, share = Path("/usr/lib/postgresql", major), Path("/usr/share/postgresql", major)
    if not (home / "bin/postgres").exists():
        raise RuntimeError(f"the package postgresql-{major} is not installed")
    modules = [path for path in home.glob("lib/*.so") if path.name != "llvmjit.so"]
    _add_programs(layer, [*home.glob("bin/*"), *modules], home, str(home))
    _add_postgres_share(layer, share, str(share), "/var/run/postgresql")
    return _finish_postgres(layer, major, home / "bin/postgres")


def _add_postgres_share(layer: Layer, source: Path, path: str, sockets: str) -> None:
    sample = (source / "postgresql.conf.sample").read_text()
    settings = f"listen_addresses = '*'\nunix_socket_directories = '{sockets}'\n"
    layer.text(f"{path}/postgresql.conf.sample", sample + settings)
    layer.copy(
        source, path, without=("doc", "examples", "icu", "info", "locale", "man", "terminfo", "zoneinfo")
    )


def _finish_postgres(layer: Layer, major: str, server: Path) -> dict[str, object]:
    if int(major) >= 18:
        volume, data = "/var/lib/postgresql", f"/var/lib/postgresql/{major}/docker"
    else:
        volume = data = "/var/lib/postgresql/data"
    layer.directory("/var/lib/postgresql", 0o1777, SERVER_USER)
    layer.directory(volume, 0o1777, SERVER_USER)
    layer.directory("/run/postgresql", 0o3777, SERVER_USER)
    version = subprocess.check_output([server, "--version"], text=True).split()[2]
    environment = {
        "PATH": f"{PATH}:/usr/lib/postgresql/{major}/bin",
        "LANG": "en_US.utf8",
        "PG_MAJOR": major,
        "PG_VERSION": f"{version}-1.pgdg12+1",
        "PGDATA": data,
    }
    _add_user(layer, "postgres", "/var/lib/postgresql")
    settings = _add_entrypoint(layer, "postgres", environment, [volume], 5432)
    return {**settings, "StopSignal": "SIGINT"}


def add_mysql(series: str, layer: Layer) -> dict[str, object]:
    root = packages.from_conda_forge([f"mysql-server={series}", f"mysql-client={series}"], "/usr")
    programs = [root / "bin" / name for name in MYSQL_PROGRAMS]
    _add_programs(layer, [*programs, *root.glob("lib/plugin/component_*.so")], root, "/usr")
    for directory in ("share/mysql/english", "share/mysql/charsets"):
        layer.copy(root / directory, f"/usr/{directory}")
    layer.text("/etc/my.cnf", MY_CNF.format(settings="user=mysql\ncollation-server=utf8mb4_0900_ai_ci\n"))
    version = subprocess.check_output([root / "bin/mysqld", "--version"], text=True).split()[2]
    return _finish_mysql(layer, "mysqld", {"MYSQL_MAJOR": series, "MYSQL_VERSION": f"{version}-1.el9"})


def add_mariadb(release: str, layer: Layer) -> dict[str, object]:
    root = packages.from_debian("mariadb-server", release)
    programs = [root / "usr" / path for path in (*MARIADB_PROGRAMS, "bin/my_print_defaults", "bin/resolveip")]
    for program in programs:
        layer.copy(program, f"/{program.relative_to(root)}")
    # The release's C library replaces the base layer's, whose programs also run with a newer one.
    loader = next(path for path in root.rglob("ld-linux*.so*") if not path.is_symlink())
    triplet = loader.parent.name
    with_libraries = [loader, "--library-path", f"{root}/lib/{triplet}:{root}/usr/lib/{triplet}"]
    for library in find_libraries(programs, [*with_libraries, "--list"]):
        if library.is_relative_to(root):
            layer.copy(library, f"/lib/{triplet}/{library.name}")
        else:  # the path at which the programs expect their loader
            layer.copy(loader, str(library))
    for share in ("usr/share/mysql", "usr/share/mariadb"):
        if (root / share).exists():
            layer.copy(root / share, f"/{share}")

    banner = subprocess.check_output([*with_libraries, programs[0], "--version"], text=True)
    version = banner.split()[2].partition("-")[0]
    if version.startswith("10."):
        for path, old_name in MARIADB_PROGRAMS.items():
            layer.link(f"/usr/{Path(path).with_name(old_name)}", Path(path).name)
    layer.text("/etc/mysql/my.cnf", MY_CNF.format(settings=""))
    layer.copy(ENTRYPOINTS / "healthcheck.sh", "/usr/local/bin/healthcheck.sh")
    return _finish_mysql(
        layer, "mariadbd", {"LANG": "C.UTF-8", "MARIADB_VERSION": f"1:{version}+maria~ubu2204"}
    )


def _finish_mysql(layer: Layer, server: str, environment: dict[str, str]) -> dict[str, object]:
    layer.directory("/etc/mysql/conf.d")
    layer.directory("/var/lib/mysql", 0o1777, SERVER_USER)
    layer.directory("/run/mysqld", 0o1777, SERVER_USER)
    layer.copy(ENTRYPOINTS / "mysql.sh", "/usr/local/lib/mysql.sh")
    _add_user(layer, "mysql", "/var/lib/mysql")
    return _add_entrypoint(layer, server, environment, ["/var/lib/mysql"], 3306)


def add_mongo(series: str, layer: Layer) -> dict[str, object]:
    root = packages.from_conda_forge([f"mongodb={series}", "mongo-tools"], "/usr")
    _add_programs(layer, [root / "bin" / name for name in MONGO_PROGRAMS], root, "/usr")
    node = Path(shutil.which("node")).resolve()
    _add_programs(layer, [node], node.parents[1], "/opt/node")
    layer.copy(
        packages.from_npm("mongosh@2.12.0"), "/opt/node/node_modules", without=("*.map", "*.ts", "*.md")
    )
    shell = "/opt/node/bin/node /opt/node/node_modules/mongosh/bin/mongosh.js"
    layer.text("/usr/bin/mongosh", f'#!/bin/sh\nexec {shell} "$@"\n', 0o755)
    layer.text("/etc/mongosh.conf", "mongosh:\n  forceDisableTelemetry: true\n  updateURL: ''\n")

    volumes = ["/data/db", "/data/configdb"]
    for volume in volumes:
        layer.directory(volume, owner=SERVER_USER)
    _add_user(layer, "mongodb", "/data/db")
    version = subprocess.check_output([root / "bin/mongod", "--version"], text=True).split()[2].lstrip("v")
    environment = {"HOME": "/data/db", "MONGO_MAJOR": series, "MONGO_VERSION": version}
    return _add_entrypoint(layer, "mongod", environment, volumes, 27017)


def _add_programs(layer: Layer, programs: Sequence[Path], root: Path, prefix: str) -> None:
    """Add programs and their libraries. Those under `root` move to `prefix`."""
    for file in sorted({*programs, *find_libraries(programs)}):
        layer.copy(file, f"{prefix}/{file.relative_to(root)}" if file.is_relative_to(root) else str(file))


def _add_user(layer: Layer, name: str, home: str) -> None:
    layer.text(
        "/etc/passwd",
        f"root:x:0:0::/root:/bin/bash\n{name}:x:{SERVER_USER}:{SERVER_USER}::{home}:/bin/bash\n",
    )
    layer.text("/etc/group", f"root:x:0:\n{name}:x:{SERVER_USER}:\n")


def _add_entrypoint(
    layer: Layer, server: str, environment: dict[str, str], volumes: Sequence[str], port: int
) -> dict[str, object]:
    """Add the entrypoint for a server's program, and return the image's settings."""
    layer.copy(ENTRYPOINTS / server, "/usr/local/bin/docker-entrypoint.sh")
    return {
        "Entrypoint": ["docker-entrypoint.sh"],
        "Cmd": [server],
        "Env": [f"{name}={value}" for name, value in {"PATH": PATH, **environment}.items()],
        "Volumes": {volume: {} for volume in volumes},
        "ExposedPorts": {f"{port}/tcp": {}},
    }
