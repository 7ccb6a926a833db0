"""The team's laptop: its shell, its terminal, and the git repositories that it pushes to."""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from pyswarm import __version__
from tests import pinned
from tests.e2e.example_stacks import ROOT
from tests.e2e.ssh_site import NOBODY, Site, address_of
from tests.e2e.versions import library_wheel, pin_of

_HANG = 900
"""Seconds after which a command counts as hung."""


@dataclass(frozen=True)
class Output:
    code: int
    text: str


class Terminal:
    """A command that runs on a terminal. It must not ask whether to go on, since an answer would hide a refusal."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def wait_for(self, text: str) -> None:
        shown = ""
        for shown in self._watch():
            if text in shown:
                return
        raise AssertionError(f"the command ended before {text!r}:\n{shown}")

    def answer(self, prompt: str, line: str) -> None:
        self.wait_for(prompt)
        os.write(self._process.stdin.fileno(), f"{line}\n".encode())

    def finish(self) -> str:
        """Wait until the command has succeeded, and return its output since the last answer."""
        *_, rest = "", *self._watch()
        assert self._process.wait() == 0, rest
        return rest

    def _watch(self) -> Iterator[str]:
        """Yield all the output since this call, whenever it grows."""
        output = b""
        while chunk := os.read(self._process.stdout.fileno(), 65536):
            output += chunk
            shown = output.decode(errors="replace")
            assert "[y/n]" not in shown.lower(), f"the command asks a question:\n{shown}"
            yield shown


class Laptop:
    """It starts with uv, but without pyswarm. `$REPO` is a git repository with this checkout's files."""

    def __init__(self, site: Site, wheels: Path) -> None:
        self._site = site
        self.home = site.home
        self._source = self.home / "pyswarm-source"
        self._index = Path(shutil.copytree(wheels, self.home / "wheels"))
        self._repositories = self.home / "repositories"
        shutil.copy(Path(sys.executable).with_name("uv"), self.home)
        self._write_settings()
        self._copy_checkout()
        self.run("git init -q && git add . && git commit -qm Release", self._source)

    def _write_settings(self) -> None:
        """A directory of wheels stands in for PyPI."""
        settings = {
            ".config/uv/uv.toml": f'no-index = true\nfind-links = ["{self._index}"]\n',
            ".config/pip/pip.conf": f"[global]\nno-index = true\nfind-links = {self._index}\n",
            ".gitconfig": "[user]\nname = Ann\nemail = ann@shop.test\n[init]\ndefaultBranch = main\n",
            "ssh": f'#!/bin/sh\nexec /usr/bin/ssh -F {self.home}/config "$@"\n',
        }
        for name, text in settings.items():
            self.write(self.home / name, text)
        (self.home / "ssh").chmod(0o755)

    def _copy_checkout(self) -> None:
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ":!tests"]
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
            if (ROOT / name).is_file():
                (self._source / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self._source / name)
        subprocess.run(["chown", "-R", str(NOBODY), self.home], check=True)

    # ------------------------------------------------------------------------------ files

    def read(self, path: Path) -> str:
        return self._site.host_path(path).read_text()

    def write(self, path: Path, text: str) -> None:
        target = self._site.host_path(path)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
        shutil.chown(target, NOBODY)

    def replace(self, path: Path, old: str, new: str) -> None:
        assert old in self.read(path), f"{path} does not contain {old!r}"
        self.write(path, self.read(path).replace(old, new))

    # ------------------------------------------------------------------------------ commands

    @contextmanager
    def _started(self, *command: str, directory: Path | None) -> Iterator[subprocess.Popen[str]]:
        without_checkout = ("env", "-u", "PYTHONPATH", "-u", "PYTHONPYCACHEPREFIX", "-u", "PYSWARM_SSH")
        variables = (f"REPO=file://{self._source}", f"UV_TOOL_BIN_DIR={self.home}", "TERM=dumb")
        with self._site.popen(*without_checkout, *variables, *command, cwd=directory) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)

    def attempt(self, line: str, directory: Path | None = None) -> Output:
        """Run a line as a script would, without a terminal, and print it with its output."""
        start = time.monotonic()
        output = self.attempt_silently(line, directory)
        prompt = directory.name if directory else "~"
        print(f"{prompt}$ {line}    # {time.monotonic() - start:.0f} s\n{output.text}", end="", flush=True)
        return output

    def attempt_silently(self, line: str, directory: Path | None = None) -> Output:
        with self._started("sh", "-c", f"exec < /dev/null 2>&1; {line}", directory=directory) as process:
            text, _ = process.communicate(timeout=_HANG)
        return Output(process.returncode, text)

    def run(self, line: str, directory: Path | None = None) -> str:
        output = self.attempt(line, directory)
        assert output.code == 0, f"`{line}` exited with {output.code}"
        return output.text

    @contextmanager
    def terminal(self, line: str, directory: Path) -> Iterator[Terminal]:
        print(f"{directory.name}$ {line}    # on a terminal", flush=True)
        script = ("script", "-qec", f"stty cols 200 rows 50; {line}", "/dev/null")
        with self._started("timeout", str(_HANG), *script, directory=directory) as process:
            yield Terminal(process)

    # ------------------------------------------------------------------------------ git

    @contextmanager
    def serving_git(self) -> Iterator[None]:
        self.run(f"mkdir {self._repositories}")
        options = ("--export-all", "--log-destination=none", f"--base-path={self._repositories}")
        with self._started("git", "daemon", f"--listen={address_of(254)}", *options, directory=None):
            yield

    def create_repository(self, project: Path) -> str:
        """Put a project on the git server, and return its URL."""
        origin = self._repositories / project.name
        self.run(f"git init -q --bare {origin} && git init -q && git remote add origin {origin}", project)
        self.push(project, "Start the project")
        return f"git://{address_of(254)}/{project.name}"

    def push(self, project: Path, message: str) -> str:
        """Commit and push all changes, and return the commit's id."""
        self.run(f"git add . && git commit -qm '{message}' && git push -q origin main", project)
        return self.run("git rev-parse HEAD", project).strip()

    def release_pyswarm(self, dependency: str) -> str:
        """Commit a later version of pyswarm with one more dependency to `$REPO`, and return the version."""
        version = f"{__version__}.1"
        wheel = library_wheel(self._index, dependency)
        pins = self._source / f"pyswarm/bootstrap/{pinned.MACHINE}.txt"
        self.write(pins, f"{self.read(pins)}{pin_of(wheel)}\n")
        self.replace(self._source / "pyswarm/__init__.py", __version__, version)
        self.replace(
            self._source / "pyproject.toml", "\ndependencies = [", f'\ndependencies = ["{dependency}",'
        )
        self.run("git commit -qam 'Next release'", self._source)
        return version
