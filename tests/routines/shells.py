"""What a routine works with: a shell that follows the manual, and the cost that the routine allows."""

from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from tests.e2e.cluster import until
from tests.routines import manual
from tests.routines.apps import App
from tests.routines.costs import Allowance, risks_in, warnings_in
from tests.routines.lab import DEADLINE, Lab
from tests.routines.laptop import Output, Terminal
from tests.routines.visitors import FAILURES

OTHER_MANAGER = "is unavailable; used"


class Shell:
    """A shell in the laptop's home directory, for the length of one routine. It notes warnings and risks."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.directory = lab.laptop.home
        self.names: dict[str, str] = {}
        self.allowed = Allowance()
        self.warnings: list[str] = []
        self.risks: list[str] = []
        self.failed_steps: list[str] = []
        self.sections: set[str] = set()
        """The headings of the manual that were used."""
        if lab.manager_count > 1:  # the client turns to another manager if its own has just restarted
            self.may_warn(OTHER_MANAGER, "which built the running images")

    def commands(self, heading: str, names: Mapping[str, str] = {}, page: str = manual.HOW_DO_I) -> list[str]:
        """Return the commands of a section of the manual, with `names` in place of the example's."""
        self.sections.add(heading)
        return [manual.with_names(line, {**self.names, **names}) for line in manual.commands(heading, page)]

    def follow(self, heading: str, names: Mapping[str, str] = {}, page: str = manual.HOW_DO_I) -> list[str]:
        """Run a section's commands back to back, and return the output of each."""
        return [self.run(line) for line in self.commands(heading, names, page)]

    def attempt(self, line: str) -> Output:
        output = self.lab.laptop.attempt(line, self.directory)
        self.warnings += warnings_in(output.text)
        self.risks += risks_in(line, output.text)
        return output

    def run(self, line: str) -> str:
        output = self.attempt(line)
        assert output.code == 0, f"`{line}` exited with {output.code}"
        return output.text

    @contextmanager
    def terminal(self, line: str) -> Iterator[Terminal]:
        self.risks += risks_in(line)
        with self.lab.laptop.terminal(line, self.directory) as terminal:
            yield terminal

    def may_warn(self, *patterns: str) -> None:
        self.allowed.warnings += patterns

    def may_accept(self, *risks: str) -> None:
        self.allowed.risks += risks


class Project(Shell):
    """A shell in an app's directory."""

    def __init__(self, lab: Lab, app: App) -> None:
        super().__init__(lab)
        self.app = app
        self.directory = app.directory
        self.names = {"shop": app.name, "web": app.web}

    @property
    def deploy_command(self) -> str:
        (command,) = self.commands("Deploy or update my app")
        return command

    def deploy(self) -> str:
        return self.run(self.deploy_command)

    def may_restart(self, *services: str, times: int = 1) -> None:
        self.allowed.restarts |= dict.fromkeys(services, times)

    def about(self) -> dict:
        return self.lab.browser.call(self.app.about())

    def stored_records(self) -> set[str]:
        return self.lab.browser.call(self.app.stored_records())

    def wait_for_answer(self, request: Callable[[], Coroutine[Any, Any, object]], what: str) -> None:
        """Repeat a request until it succeeds with a true result."""

        def answer() -> object:
            try:
                return self.lab.browser.call(request())
            except FAILURES:
                return None

        until(answer, f"{self.app.name}: {what}", DEADLINE)


class Team(Shell):
    """A shell for work on the servers, which concerns all projects."""

    def __init__(self, lab: Lab) -> None:
        super().__init__(lab)
        self.projects = [Project(lab, app) for app in lab.apps]
        self.is_accident = False
        """Whether something breaks in this routine. Otherwise it must raise no alarm."""

    def project(self, name: str) -> Project:
        return next(project for project in self.projects if project.app.name == name)

    def may_restart_services_on(self, *servers: str) -> None:
        state = self.lab.state()
        for project in self.projects:
            for service in project.app.compose_file()["services"]:
                if set(servers) & set(state.servers_of(f"{project.app.name}_{service}")):
                    project.may_restart(service)

    def may_fail_any_request(self) -> None:
        self.is_accident = True
        for project in self.projects:
            project.allowed.any_request_fails = True
