"""The storm's stack: PostgreSQL with two volumes, SQLite in a slot's volume, an mmap writer, an anonymous volume.

The programs come from this machine's /usr, mounted read-only, which keeps the image small.
"""

import json
import shutil
from pathlib import Path

from tests.e2e.cluster import busybox_context

PORTS = {"pg": 15432, "sqlite": 15433, "mmap": 15434}
VOLUMES = {"pg": ("storm_pgdata", "storm_pgwal"), "sqlite": ("storm_sqlite.1",), "mmap": ("storm_mmap",)}
FAILOVER = 30
"""Seconds."""
MARKERS = ("postgres -D", "server.py sqlite", "server.py mmap")
"""Parts of the command lines of the services' main processes."""
_START_POSTGRES = """#!/bin/sh
set -e
if [ ! -e /data/initialized ]; then
    rm -rf /data/pg /wal/pg
    initdb -A trust -U postgres --locale=C --wal-segsize=1 -D /data/pg -X /wal/pg > /dev/null
    echo 'host all all all trust' >> /data/pg/pg_hba.conf
    echo 'CREATE TABLE records (number int, text text)' | postgres --single -D /data/pg postgres > /dev/null
    touch /data/initialized
    /usr/bin/sync /data/pg/pg_hba.conf /data/initialized /data
fi
rm -f /data/pg/postmaster.pid
exec postgres -D /data/pg -c listen_addresses='*' -c unix_socket_directories=/tmp
"""


def image_context(directory: Path) -> Path:
    """Return the build context of the image `storm`."""
    servers = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    assert servers, "the package postgresql is needed"
    context = busybox_context(directory)
    shutil.copy(Path(__file__).with_name("server.py"), context)
    (context / "start-postgres").write_text(_START_POSTGRES)
    (context / "Dockerfile").write_text(f"""FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir -p /data /wal /tmp && chown 70:70 /data /wal /tmp && echo postgres:x:70:70::/:/bin/sh >> /etc/passwd
COPY server.py start-postgres /
ENV PATH={servers[-1].parent}:/bin
""")
    return context


def compose_file(backups: Path, version: int) -> str:
    """Return the stack's file. Another `version` replaces every task."""
    programs = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64") if Path(path).exists()]

    def service(command: str, *volumes: str, port: str = "") -> dict[str, object]:
        return {
            "image": "storm",
            "command": command,
            "environment": {"VERSION": str(version)},
            "volumes": [*programs, *volumes],
            "ports": [port] if port else [],
            "stop_grace_period": "10s" if port else "0s",
            "deploy": {
                "placement": {"constraints": ["node.role==worker"]},
                "restart_policy": {"delay": "1s"},
                "update_config": {"monitor": "0s"},
            },
        }

    probe = {
        "test": "pg_isready -h 127.0.0.1",
        "interval": "30s",
        "start_interval": "200ms",
        "start_period": "60s",
    }
    protection = {
        "copies": 2,
        "every": "10s",
        "failover": f"{FAILOVER}s",
        "backup": {"to": str(backups), "secret": "key", "every": "0s", "keep": "all"},
    }
    services = {
        "pg": service("sh /start-postgres", "pgdata:/data", "pgwal:/wal", port=f"{PORTS['pg']}:5432")
        | {"user": "70", "stop_signal": "SIGINT", "healthcheck": probe},
        "sqlite": service(
            "/usr/bin/python3 /server.py sqlite", "sqlite:/data", port=f"{PORTS['sqlite']}:7000"
        )
        | {"x-pyswarm": {"volumes_per_slot": True}},
        "mmap": service("/usr/bin/python3 /server.py mmap", "mmap:/data", port=f"{PORTS['mmap']}:7000"),
        "scratch": service("sleep 1000000", "/scratch"),
    }
    volumes = {name: {"x-pyswarm": protection} for name in ("pgdata", "sqlite", "mmap")}
    volumes["pgwal"] = {"x-pyswarm": {"backup": protection["backup"]}}  # its group gives it the rest
    return json.dumps({"services": services, "volumes": volumes})


def external_file() -> str:
    """Return a file of the same project that declares all its volumes external."""
    names = ("pgdata", "pgwal", "sqlite", "mmap")
    return json.dumps(
        {
            "services": {"tool": {"image": "storm", "volumes": [f"{name}:/{name}" for name in names]}},
            "volumes": {name: {"external": True, "name": f"storm_{name}"} for name in names},
        }
    )
