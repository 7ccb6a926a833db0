"""The pinned files of a node, and their download from real servers on loopback."""

import ast
import functools
import hashlib
import socket
import threading
import tomllib
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name, parse_wheel_filename
from rattler import Channel

from pyswarm.bootstrap import downloading
from pyswarm.bootstrap.pins import CHANNEL, MACHINES, PYTHON, BootstrapError, Pin, pins_for
from pyswarm.errors import NotFound
from pyswarm.host.tested_versions import untested
from pyswarm.operations.upgrades.downloads import fetch_pinned
from tests import pinned
from tests.e2e.versions import ROOT, library_wheel, pin_of

CONTENT = b"a conda package"
PACKAGE = Pin(hashlib.sha256(CONTENT).hexdigest(), "linux-64/made-up-1.0-h0_0.conda")


@pytest.mark.parametrize("machine", MACHINES)
def test_the_pinned_wheels_are_the_tested_versions_of_all_dependencies(machine):
    wheels = dict(parse_wheel_filename(pin.name)[:2] for pin in pins_for(machine) if pin.is_wheel)
    constraints = (line for line in (ROOT / "constraints.txt").read_text().splitlines() if line[0] != "#")
    dependencies = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    environment = {"sys_platform": "linux", "platform_machine": machine}
    for line in (*constraints, *dependencies):
        required = Requirement(line)
        name = canonicalize_name(required.name)
        if (name in wheels or line in dependencies) and (
            not required.marker or required.marker.evaluate(environment)
        ):
            assert name in wheels and wheels[name] in required.specifier, f"{line}: run `make pins`"


def test_nodes_get_the_python_that_pyswarm_requires():
    assert (ROOT / ".python-version").read_text().strip() == PYTHON
    assert all(
        any(pin.name.startswith(f"python-{PYTHON}.") for pin in pins_for(machine)) for machine in MACHINES
    )


def test_doctor_counts_the_pinned_python_as_tested():
    assert not [*untested({"python": pinned.version_of("python")})]


def test_the_bootstrap_has_only_syntax_that_debian_12_runs():
    for module in (ROOT / "pyswarm/__init__.py", *(ROOT / "pyswarm/bootstrap").glob("*.py")):
        ast.parse(module.read_text(), module, feature_version=(3, 11))


@pytest.mark.parametrize(
    "path",
    [
        "../a-1-py3-none-any.whl",
        "/etc/passwd",
        "../linux-64/a.conda",
        "--index-url=x-1-py3-none-any.whl",
        "a-1.tar.gz",
    ],
)
def test_a_server_cannot_ask_for_anything_but_a_package(path):
    with pytest.raises(NotFound, match="is not the checksum and name of a package"):
        fetch_pinned([f"{PACKAGE.sha256}  {path}"])


def use_mirror(monkeypatch, home, port):
    settings = home / "rattler/config.toml"
    settings.parent.mkdir(exist_ok=True)
    settings.write_text(f'[mirrors]\n"{Channel(CHANNEL).base_url}" = ["http://127.0.0.1:{port}/"]\n')
    monkeypatch.setenv("XDG_CONFIG_HOME", str(home))


@contextmanager
def serving(directory):
    handler = functools.partial(SimpleHTTPRequestHandler, directory=directory)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def mirror(tmp_path, monkeypatch):
    """A directory that stands in for conda-forge and PyPI."""
    directory = tmp_path / "mirror"
    (directory / "linux-64").mkdir(parents=True)
    (directory / PACKAGE.path).write_bytes(CONTENT)
    variables = {
        "XDG_CACHE_HOME": tmp_path,
        "PIP_NO_INDEX": 1,
        "PIP_FIND_LINKS": directory,
        "no_proxy": "127.0.0.1",
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    with serving(directory) as port:
        use_mirror(monkeypatch, tmp_path, port)
        yield directory


def test_files_for_another_cpu_are_downloaded_once(mirror):
    wheel = library_wheel(mirror, "library")
    wheel = wheel.rename(mirror / "library-1.0-1-cp315-cp315-manylinux_2_28_s390x.whl")
    lines, expected = [str(pin_of(wheel)), str(PACKAGE)], [wheel.read_bytes(), CONTENT]
    assert [file.read_bytes() for file in fetch_pinned(lines)] == expected
    wheel.unlink()
    (mirror / PACKAGE.path).unlink()
    assert [file.read_bytes() for file in fetch_pinned(lines)] == expected


def test_a_damaged_file_in_the_cache_is_replaced(mirror):
    lines = [str(pin_of(library_wheel(mirror, "library"))), str(PACKAGE)]
    expected = {file: file.read_bytes() for file in fetch_pinned(lines)}
    for file in expected:
        file.write_bytes(b"half")
    assert {file: file.read_bytes() for file in fetch_pinned(lines)} == expected


def test_a_file_with_another_checksum_is_refused(mirror):
    wheel = library_wheel(mirror, "library")
    with pytest.raises(NotFound, match="Expected sha256"):
        fetch_pinned([str(Pin(PACKAGE.sha256, wheel.name))])
    with pytest.raises(NotFound, match="does not have its pinned checksum"):
        fetch_pinned([str(Pin(pin_of(wheel).sha256, PACKAGE.path))])


def test_an_http_error_and_a_bad_setting_are_failed_downloads(mirror, tmp_path):
    (mirror / PACKAGE.path).unlink()
    with pytest.raises(NotFound, match="404"):
        fetch_pinned([str(PACKAGE)])
    (tmp_path / "rattler/config.toml").write_text("[mirrors")
    with pytest.raises(NotFound, match="cannot download"):
        fetch_pinned([str(PACKAGE)])


def test_a_wheel_that_the_user_has_passed_is_not_downloaded(mirror, tmp_path):
    wheel = library_wheel(tmp_path / "given", "library")
    assert fetch_pinned([str(pin_of(wheel))], [Path("other.whl"), wheel]) == [wheel]


def test_a_download_that_stalls_fails(mirror, tmp_path, monkeypatch):
    monkeypatch.setattr(downloading, "STALL_TIMEOUT", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(BootstrapError, match="no data for"):
        use_mirror(monkeypatch, tmp_path, silent.getsockname()[1])
        downloading.download_python([PACKAGE], tmp_path)
