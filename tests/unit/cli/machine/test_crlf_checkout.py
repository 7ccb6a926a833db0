"""A checkout that Git for Windows has converted to CRLF still installs a server."""

import io
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest

from cli.machine import setup
from cli.ssh import payload, server
from node_admin import privileges
from pyswarm.self_update import own_wheel

ROOT = Path(__file__).parents[4]
SCRIPTS = {
    str(path.relative_to(ROOT)): path.read_bytes()
    for package in ("cli", "node_admin", "pyswarm")
    for path in (ROOT / package).rglob("*.sh")
}


@pytest.fixture
def converted(tmp_path, monkeypatch):
    root = tmp_path / "checkout"
    files = {**SCRIPTS, "cli/__init__.py": b"", "node_admin/__init__.py": b"", "pyswarm/__init__.py": b""}
    for name, data in {**files, "pyproject.toml": (ROOT / "pyproject.toml").read_bytes()}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data.replace(b"\n", b"\r\n"))
        (root / name).chmod(0o755)
    monkeypatch.setattr(own_wheel, "_ROOT", root)
    for module, name in ((server, "_SCRIPT"), (setup, "PROGRAM"), (privileges, "PROBE")):
        monkeypatch.setattr(module, name, root / getattr(module, name).relative_to(ROOT))


def test_a_server_gets_scripts_with_lf(converted, tmp_path):
    subprocess.run(["bash", "-n"], input=server.server_script(), check=True)
    _size, packed = payload.first_archive((), install=False, wheel=None).split(b"\n", 1)
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        assert archive.extractfile("install-deps.sh").read() == SCRIPTS["cli/machine/install-deps.sh"]
    with zipfile.ZipFile(own_wheel.pack(tmp_path)) as wheel:
        assert {name: wheel.read(name) for name in SCRIPTS} == SCRIPTS
        assert all(wheel.getinfo(name).external_attr >> 16 & 0o111 for name in SCRIPTS)


@pytest.mark.needs("dpkg-query")
def test_the_scripts_run_on_this_machine(request):
    expected = setup.missing(), privileges.missing_privilege()
    request.getfixturevalue("converted")
    assert (setup.missing(), privileges.missing_privilege()) == expected


@pytest.mark.needs("git")
def test_a_new_checkout_keeps_lf(tmp_path):
    (tmp_path / ".gitattributes").write_bytes((ROOT / ".gitattributes").read_bytes())
    (tmp_path / "script").write_bytes(b"true\n")
    for command in ("init -q", "add .", "checkout-index --prefix=copy/ script"):
        subprocess.run(["git", "-c", "core.autocrlf=true", *command.split()], cwd=tmp_path, check=True)
    assert (tmp_path / "copy/script").read_bytes() == b"true\n"
