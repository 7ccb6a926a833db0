"""The table of images, their common base layer, and the way into a cluster."""

import shutil
import subprocess
import tarfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.databases import servers
from tests.databases.layers import Layer, find_libraries, write_archive
from tests.databases.packages import cached

HERE = Path(__file__).parent
BASE_PROGRAMS = ("busybox", "bash", "dash", "getent", "locale", "mountpoint", "printenv", "setpriv")
IMAGES: dict[str, Callable[[Layer], dict[str, object]]] = {
    "postgres:15": partial(servers.add_installed_postgres, "15"),
    "postgres:16": partial(servers.add_postgres, "16"),
    "postgres:17": partial(servers.add_postgres, "17"),
    "postgres:18": partial(servers.add_postgres, "18"),
    "mysql:8.0": partial(servers.add_mysql, "8.0"),
    "mysql:8.4": partial(servers.add_mysql, "8.4"),
    "mariadb:10.11": partial(servers.add_mariadb, "bookworm"),
    "mariadb:11.8": partial(servers.add_mariadb, "trixie"),
    "mongo:7.0": partial(servers.add_mongo, "7.0"),
    "mongo:8.0": partial(servers.add_mongo, "8.0"),
}
"""Each function fills the server's layer and returns the image's settings. `postgres:15` is Debian 12's installed
package, and so needs neither micromamba nor a download. MariaDB comes from Debian's mirror, and MongoDB needs npm
too, for its shell."""


def load(cluster, *names: str, node: str = "") -> None:
    """Load these images into a node of a test cluster."""
    for name in names:
        cluster.cli("image", "load", "--input", str(archive(name)), *(["--node", node] if node else []))


def archive(name: str) -> Path:
    """Return the path of an image's archive."""

    def make(path: Path) -> None:
        base, server = path.with_name("base.tar"), path.with_name("server.tar")
        with tarfile.open(base, "w") as file:
            _add_base(Layer(file))
        with tarfile.open(server, "w") as file:
            settings = IMAGES[name](Layer(file))
        write_archive(path, name, [base, server], settings)

    sources = sorted([*HERE.glob("*.py"), *HERE.glob("entrypoints/*")])
    return cached(f"{name.replace(':', '-')}.tar", [source.read_bytes() for source in sources], make)


def _add_base(layer: Layer) -> None:
    layer.directory("/tmp", 0o1777)
    for directory in ("/root", "/run", "/docker-entrypoint-initdb.d"):
        layer.directory(directory)
    layer.link("/bin", "usr/bin")
    layer.link("/var/run", "/run")
    layer.link("/var/tmp", "/tmp")

    programs = [Path(shutil.which(name)) for name in BASE_PROGRAMS]
    for program in programs:
        layer.copy(program, f"/usr/bin/{program.name}")
    for library in find_libraries(programs):
        layer.copy(library, str(library))
    layer.link("/usr/bin/sh", "dash")
    for applet in subprocess.check_output(["busybox", "--list"], text=True).split():
        layer.link(f"/usr/bin/{applet}", "busybox")

    layer.copy(Path("/usr/share/zoneinfo"), "/usr/share/zoneinfo", without=("posix", "right", "localtime"))
    layer.copy(Path("/usr/lib/locale/C.utf8"), "/usr/lib/locale/C.utf8")
    layer.copy(cached("en_US.utf8", (), _compile_locale), "/usr/lib/locale/en_US.utf8")
    layer.copy(HERE / "entrypoints/gosu", "/usr/local/bin/gosu")
    layer.copy(HERE / "entrypoints/shared.sh", "/usr/local/lib/entrypoint.sh")


def _compile_locale(directory: Path) -> None:
    subprocess.run(["localedef", "--inputfile=en_US", "--charmap=UTF-8", directory], check=True)
