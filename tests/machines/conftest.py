"""Fixtures for the tests on guests, and the guests' logs for the report of a failed test."""

import os
import shutil
import tempfile
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.machines import registry
from tests.machines.guest import CommandFailed, Guest, Lan, isolated_lan
from tests.machines.images import Image
from tests.machines.laptop import Laptop

_RUNNING: list[Guest] = []


@pytest.fixture(scope="session")
def lan(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lan]:
    assert os.geteuid() == 0, "the tests on guests need root"
    assert shutil.which("qemu-system-x86_64"), "QEMU is not installed: run scripts/install-deps.sh --machines"
    with (
        isolated_lan(f"guests-{os.getpid()}") as lan,
        registry.serving(lan, tmp_path_factory.mktemp("registry")),
    ):
        yield lan


@pytest.fixture(scope="module")
def boot(lan: Lan, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., list[Guest]]]:
    """Return a function that boots one guest per image. Its next call, or the module's end, discards them."""
    with ExitStack() as stack:

        def boot(*images: Image) -> list[Guest]:
            stack.close()
            stack.callback(_RUNNING.clear)
            directory: Path = tmp_path_factory.mktemp("guests")
            for number, image in enumerate(images, 1):
                _RUNNING.append(stack.enter_context(Guest(lan, number, image, directory)))
            for guest in _RUNNING:
                guest.wait_for_boot()
            return list(_RUNNING)

        yield boot


@pytest.fixture(scope="module")
def laptop(lan: Lan) -> Iterator[Laptop]:
    with tempfile.TemporaryDirectory() as home:  # short enough for the paths of ssh's sockets
        laptop = Laptop(lan, Path(home))
        yield laptop
        laptop.close_connections()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, Any, Any]:
    report = yield
    for guest in _RUNNING if report.failed else ():
        try:
            log = guest.run("journalctl --no-pager --no-hostname -n 150", seconds=120)
        except CommandFailed:
            log = guest.console.read_text(errors="replace")[-8000:]
        report.sections.append((f"{guest.name} ({guest.image.debian})", log))
    return report
