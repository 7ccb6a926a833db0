"""The project of `benchmarks/deploy.py --project`: three services from one multi-stage Dockerfile on a Debian base,
with a dependency step that writes 20,000 small files."""

import json
import shutil
import subprocess
import sysconfig
from collections.abc import Sequence
from pathlib import Path

PORTS = {"web": 8080, "worker": 8081, "scheduler": 8082}
"""Every service serves the page, which shows when it runs the new version. The scheduler runs only on the last node."""
INSTALL = r"""
open(my $requirements, "<", "/requirements.txt"); srand(unpack("%32C*", <$requirements>));
my @words = map { join("", map { chr(97 + rand(26)) } 0 .. 7) } 0 .. 999;
for my $package (0 .. 399) {
    mkdir "/deps"; mkdir "/deps/$package";
    for my $module (0 .. 49) {
        open(my $file, ">", "/deps/$package/$module.py"); print $file join(" ", map { $words[rand(1000)] } 0 .. 399);
    }
}
"""
DOCKERFILE = """\
FROM {base} AS dependencies
COPY install.pl requirements.txt /
RUN perl /install.pl

FROM {base} AS app
COPY busybox /usr/local/bin/
COPY --from=dependencies /deps /deps
{copy_sources}COPY index.html /app/
""" + "".join(
    f'\nFROM app AS {name}\nCMD ["busybox", "httpd", "-f", "-h", "/app", "-r", "{name}"]\n' for name in PORTS
)
_LIBRARY = Path(sysconfig.get_path("stdlib"))
_ROOTFS_SCRIPT = Path(__file__).resolve().parent.parent / "examples" / "base" / "rootfs.sh"


def base_archive() -> Path:
    """Return a minimal Debian. The first call installs it with debootstrap."""
    cache = Path.home() / ".cache" / "pyswarm-benchmarks"
    subprocess.run([_ROOTFS_SCRIPT, cache], check=True)
    return cache / "rootfs.tar"


def list_sources(megabytes: float) -> list[Path]:
    """Return real source files of at most this total size: the first of Python's standard library, without tests."""
    sources, size = list[Path](), 0
    for path in sorted(_LIBRARY.rglob("*.py")):
        if {"site-packages", "test", "tests", "idle_test"}.isdisjoint(path.relative_to(_LIBRARY).parts):
            size += path.stat().st_size
            if size > megabytes * 1e6:
                break
            sources.append(path)
    return sources


def write(directory: Path, base: str, prefix: str, last_node: str, sources: Sequence[Path]) -> None:
    """`prefix` starts the names of the project's images."""
    directory.mkdir()
    shutil.copy("/bin/busybox", directory)
    for source in sources:
        target = directory / "src" / source.relative_to(_LIBRARY)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, target)
    services = {
        name: {
            "build": {"context": ".", "target": name},
            "image": f"{prefix}{name}",
            "init": True,
            "ports": [{"target": 80, "published": port, "mode": "host"}],
            "deploy": {"mode": "global", "update_config": {"monitor": "200ms"}},
        }
        for name, port in PORTS.items()
    }
    services["scheduler"]["deploy"]["placement"] = {"constraints": [f"node.hostname=={last_node}"]}
    files = {
        "Dockerfile": DOCKERFILE.format(base=base, copy_sources="COPY src /app/src\n" if sources else ""),
        "install.pl": INSTALL,
        "requirements.txt": "1",
        "compose.yml": json.dumps({"services": services}),
    }
    for name, text in files.items():
        (directory / name).write_text(text)
