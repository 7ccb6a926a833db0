"""Finding a machine's missing packages, and the hint for installing pyswarm on another machine."""

import subprocess
from pathlib import Path

import pytest

from cli.machine import setup, source
from cli.main import run
from node_admin import initializing
from tests.unit.answers import check_output

GIT = {"url": "https://git.example.org/pyswarm", "vcs_info": {"vcs": "git", "commit_id": "c"}}


@pytest.mark.parametrize(
    ("origin", "way"),
    [
        ({}, "pip install ./pyswarm-1.0-*.whl &&"),
        (GIT, "pip install git+https://git.example.org/pyswarm &&"),
        (
            {"url": "file:///tmp/pyswarm-1.0-py3-none-any.whl"},
            "copy /tmp/pyswarm-1.0-py3-none-any.whl there",
        ),
        ({"url": "file:///tmp/pyswarm-0.9-py3-none-any.whl"}, "pip install ./pyswarm-1.0-*.whl &&"),
        (
            {"url": "https://example.org/pyswarm-0.9-py3-none-any.whl"},
            "pip install ./pyswarm-1.0-*.whl &&",
        ),
        (
            {"url": "file:///src/pyswarm", "dir_info": {"editable": True}},
            "run `make deb` in /src/pyswarm,",
        ),
    ],
)
def test_the_install_hint_matches_this_machines_installation(origin: dict[str, object], way: str) -> None:
    assert way in source.install_hint("1.0", origin)


@pytest.mark.parametrize(
    ("beside", "way"), [("packaging/__init__.py", "pip install git+"), ("packaging/deb.sh", "`make deb`")]
)
def test_the_packaging_library_does_not_make_an_installation_a_checkout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, beside: str, way: str
) -> None:
    (tmp_path / "packaging").mkdir()
    (tmp_path / beside).touch()
    monkeypatch.setattr(source, "__file__", str(tmp_path / "cli/machine/source.py"))
    monkeypatch.setattr(source, "pip_origin", lambda: GIT)
    assert way in source.install_command()


@pytest.fixture
def packages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A list of packages that are missing until they are installed."""
    program, lacking = tmp_path / "install", tmp_path / "lacking"
    lacking.write_text("runc conmon\n")
    program.write_text(
        f'#!/bin/sh\n[ "$1" = --missing ] && exec cat {lacking}\necho Unpacking; : > {lacking}\n'
    )
    program.chmod(0o755)
    monkeypatch.setattr(setup, "PROGRAM", program)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    return lacking


@pytest.mark.needs("dpkg-query")
def test_missing_packages_are_listed_and_installed(packages: Path, capfd: pytest.CaptureFixture[str]) -> None:
    assert run(["setup", "--check"]) == 1
    assert capfd.readouterr().out == "Missing: runc, conmon\n"
    assert packages.read_text() != ""
    assert run(["setup", "--yes"]) == 0
    assert packages.read_text() == ""
    assert run(["setup", "--check"]) == 0
    assert "Nothing is missing" in capfd.readouterr().out


@pytest.mark.needs("dpkg-query")
def test_a_program_gets_only_json_and_no_question(packages, capfd) -> None:
    def answer(*flags):
        code = run(["setup", "--format=json", *flags])
        return check_output("setup", capfd.readouterr().out, code)

    assert answer("--check")["missing"] == ["runc", "conmon"]
    assert answer()["outcome"] == "needs-person"
    assert answer("--yes")["installed"] == ["runc", "conmon"]


def test_there_is_one_list_of_packages() -> None:
    listed = subprocess.run(
        [setup.PROGRAM, "--list"], capture_output=True, text=True, check=True
    ).stdout.split()
    needed = {*initializing.PROGRAMS.values(), *initializing.FILES.values(), initializing.LIBRARY[1]}
    assert needed <= set(listed)
