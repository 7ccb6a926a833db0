"""The rows of `everyday.py`: what is called, what its answer must be, and what it is compared with."""

import hashlib
import json
import os
import shutil
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from benchmarks.everyday_cluster import COMPOSE_SERVICES, Docker, Site, output
from benchmarks.everyday_inputs import PATTERN, checksum, word
from benchmarks.everyday_timing import Call, Row
from pyswarm import __version__
from pyswarm.api import LogsRequest
from pyswarm.objects import Service

Check = Callable[[Site, Any], object]
Names = Callable[[Site], Iterable[str]]
RESTIC_SAMPLE = 5
"""The number of volumes that bare restic backs up."""

# ------------------------------------------------------------------------------ what answers must name


def naming(names: Names) -> Check:
    def check(site: Site, answer: object) -> None:
        text = answer.decode() if isinstance(answer, bytes) else str(answer)
        missing = [name for name in names(site) if name not in text]
        assert not missing, f"the answer lacks {len(missing)} names, such as {missing[0]}: {text[:200]!r}"

    return check


def each_stacks(attribute: str) -> Names:
    return lambda site: [name for project in site.projects for name in getattr(project, attribute)]


def one_service(site: Site) -> str:
    return site.talker.services[-1]


STACKS = naming(lambda site: [project.name for project in site.projects])
SERVICES, VOLUMES, DOMAINS = (naming(each_stacks(kind)) for kind in ("services", "volumes", "domains"))
ONE_SERVICE = naming(lambda site: [one_service(site)])
NODES = naming(lambda site: [machine.name for machine in site.cluster.lab.machines])
NOTES = naming(lambda site: site.notes)
COMPOSED = naming(lambda _: [f"s{number + 1}" for number in range(COMPOSE_SERVICES)])
HELLO = naming(lambda _: ["hello"])

# ------------------------------------------------------------------------------ the four interfaces


def arguments(site: Site, command: str, docker: Docker | None = None) -> list[str]:
    """Split a command, and fill in the names that it has in capitals."""
    names = {
        "STACK": site.talker.name,
        "APP": site.app.name,
        "SERVICE": one_service(site),
        "PATTERN": PATTERN,
    }
    names["DIR"] = str(site.files)
    if docker:
        names["CONTAINER"] = docker.container(one_service(site))
    return [":".join(names.get(part, part) for part in argument.split(":")) for argument in command.split()]


def cli(command: str, check: Check, **more: Any) -> Call:
    return Call(f"`{command}`", lambda site: site.cli(*arguments(site, command)), check, **more)


def docker(command: str, check: Check) -> Call:
    return Call(
        f"`docker {command}`", lambda site: site.docker(*arguments(site, command, site.docker)), check
    )


def dockerd(command: str, check: Check, title: str = "dockerd") -> Call:
    return Call(
        title, lambda site: site.dockerd(*arguments(site, command, site.dockerd)), check, on_peer=True
    )


def on_both(command: str, check: Check, *, grows: bool = True) -> Row:
    return Row(docker(command, check), dockerd(command, check), grows)


def compose(command: str, check: Check) -> Row:
    ours = Call(f"`compose {command}`", lambda site: site.compose(*command.split()), check)
    return Row(ours, dockerd(f"compose {command}", check, "Docker Compose"), grows=False)


def api(title: str, ask: Callable[[Site], Awaitable[object]], check: Check) -> Call:
    return Call(f"API `{title}`", lambda site: site.wait(ask(site)), check)


def page(title: str, address: str, check: Check) -> Call:
    async def get(site: Site) -> bytes:
        names = {"stack": site.talker.name, "app": site.app.name, "service": one_service(site)}
        async with site.browser.get(address.format(**names, pattern=PATTERN.replace("+", "%2B"))) as response:
            return await response.read()

    return Call(f"UI {title}", lambda site: site.wait(get(site)), check)


def stream(title: str, address: str, last: Callable[[Site], str], check: Check) -> Call:
    """Read a WebSocket up to the message that has the text `last`."""

    async def read(site: Site) -> str:
        async with site.browser.ws_connect(address, max_msg_size=0) as socket:
            messages = [await socket.receive_str()]
            while last(site) not in messages[-1]:
                messages.append(await socket.receive_str())
        return "".join(messages)

    return Call(f"UI {title}", lambda site: site.wait(read(site)), check)


VERSION = cli("version", naming(lambda _: [__version__]))
EMPTY_CALL = Call("Empty request", lambda site: site.wait(site.client.secrets()))  # there are none
EMPTY_PAGE = replace(page("", "/api/session", naming(lambda _: ["{"])), title="Empty request")

# ------------------------------------------------------------------------------ logs


def whole_logs(services: Names) -> Check:
    def check(site: Site, answer: bytes) -> None:
        lines, logs = answer.splitlines(), [site.logs[name] for name in services(site)]
        written = sum(log.count for log in logs)
        assert len(lines) == written, f"{len(lines)} lines instead of {written}"
        assert checksum(lines) == sum(log.checksum for log in logs), "the lines are not those written"

    return check


ALL_LINES, A_QUARTER = whole_logs(lambda site: site.logs), whole_logs(lambda site: [one_service(site)])


def same_lines(found: Sequence[bytes], wanted: Sequence[bytes]) -> None:
    assert len(found) == len(wanted), f"{len(found)} lines instead of {len(wanted)}"
    for number, (line, written) in enumerate(zip(found, wanted, strict=True), 1):
        assert line.endswith(written), f"line {number} of {len(found)} is {line!r} instead of {written!r}"


def all_matches(site: Site, lines: Sequence[bytes]) -> None:
    same_lines(
        sorted(lines, key=lambda line: line[line.index(b"INFO") :]),
        sorted(line for log in site.logs.values() for line in log.matches),
    )


def last_lines(site: Site, lines: Sequence[bytes], count: int) -> None:
    same_lines(lines, list(site.logs[one_service(site)].last)[-count:])


def shown(answer: bytes) -> list[bytes]:
    return [row[3].encode() for row in json.loads(answer)["rows"]]


def a_full_page(site: Site, answer: bytes) -> None:
    lines = shown(answer)
    last_lines(site, lines, max(len(lines), 250))


def grep(site: Site) -> bytes:
    containers = [site.docker.container(service) for service in site.logs]
    files = [
        file
        for machine in site.cluster.lab.machines
        for container in containers
        for file in machine.state.glob(f"agent/tasks/{container}*/log*")
    ]
    return output(["grep", "-E", PATTERN, *files], os.environ | {"LC_ALL": "C"}, site.directory)


async def read_lines(site: Site) -> bytes:
    request = LogsRequest(services=((await site.client.get(Service, one_service(site))).id,))
    return b"".join([line.data async for line in site.client.logs(request)])


def logs_of_dockerd(site: Site) -> bytes:
    return b"".join(site.dockerd("logs", site.dockerd.container(service)) for service in site.logs)


GREP = Call("`grep -E`", grep)
DOCKER_LOGS = dockerd("logs CONTAINER", A_QUARTER, "`docker logs`")
LOGS = (
    Row(cli("logs STACK", ALL_LINES), replace(DOCKER_LOGS, run=logs_of_dockerd, check=ALL_LINES)),
    Row(cli("logs --grep PATTERN STACK", lambda site, text: all_matches(site, text.splitlines())), GREP),
    Row(
        cli("logs --tail 10 SERVICE", lambda site, text: last_lines(site, text.splitlines(), 10)),
        VERSION,
        grows=False,
    ),
    Row(docker("service logs SERVICE", A_QUARTER), DOCKER_LOGS),
    Row(api("logs()", read_lines, A_QUARTER), DOCKER_LOGS),
    Row(page("log download", "/api/logs/file?of={service}", A_QUARTER), DOCKER_LOGS),
    Row(page("log page", "/api/logs?of={stack}", a_full_page), EMPTY_PAGE, grows=False),
    Row(
        page(
            "log search",
            "/api/logs?of={stack}&find=/{pattern}/",
            lambda site, text: all_matches(site, shown(text)),
        ),
        GREP,
    ),
)

# ------------------------------------------------------------------------------ events


def only_recent_notes(site: Site, answer: bytes) -> None:
    assert site.notes[-1].encode() in answer, "the newest event is missing"
    assert site.notes[0].encode() not in answer, "an old event is included"


def add_note(site: Site) -> None:
    site.wait(site.note())


EVENTS = (
    Row(cli("events --since 24h --until 0s", NOTES), VERSION),
    Row(cli("events --since 5s --until 0s", only_recent_notes, prepare=add_note), VERSION, grows=False),
    Row(
        replace(
            stream("events", "/api/events?hours=24", lambda site: site.notes[-1], NOTES), prepare=add_note
        ),
        EMPTY_PAGE,
    ),
)

# ------------------------------------------------------------------------------ other reads


def all_revisions(site: Site, answer: bytes) -> None:
    listed, kept = len(answer.splitlines()) - 1, len(site.wait(site.client.revisions(site.app.name)))
    assert listed == kept, f"{listed} revisions instead of {kept}"


def complete(site: Site) -> bytes:
    return site.cli(_PYSWARM_COMPLETE="bash_complete", COMP_WORDS="pyswarm service logs ", COMP_CWORD="3")


READS = (
    Row(cli("status", STACKS), VERSION),
    Row(cli("ps", SERVICES), VERSION),
    Row(cli("service ls", SERVICES), VERSION),
    Row(cli("volume ls", VOLUMES), VERSION),
    Row(cli("domain ls", DOMAINS), VERSION),
    Row(cli("stack history APP", all_revisions), VERSION),
    Row(cli("system df --verbose", VOLUMES), VERSION),
    Row(cli("node ls", NODES), VERSION, grows=False),
    Row(cli("why SERVICE", ONE_SERVICE), VERSION, grows=False),
    Row(cli("exec SERVICE echo hello", HELLO), VERSION, grows=False),
    Row(Call("Completion of a service", complete, SERVICES), VERSION),
    on_both("ps", SERVICES),
    on_both("service ls", SERVICES),
    on_both("stats --no-stream", SERVICES),
    on_both("inspect CONTAINER", ONE_SERVICE, grows=False),
    on_both("exec CONTAINER echo hello", HELLO, grows=False),
    Row(api("services()", lambda site: site.client.services(), SERVICES), EMPTY_CALL),
    Row(api("tasks()", lambda site: site.client.tasks(), SERVICES), EMPTY_CALL),
    Row(
        api("get()", lambda site: site.client.get(Service, one_service(site)), ONE_SERVICE),
        EMPTY_CALL,
        grows=False,
    ),
    Row(stream("first view", "/api/state", lambda _: '"put"', SERVICES), EMPTY_PAGE),
    Row(page("domains", "/api/domains", DOMAINS), EMPTY_PAGE),
    compose("up -d", lambda site, _: COMPOSED(site, site.compose("ps"))),
    compose("ps", COMPOSED),
    compose("exec -T s1 echo hello", HELLO),
)

# ------------------------------------------------------------------------------ changes


def in_container(site: Site, engine: Docker, script: str) -> bytes:
    return engine("exec", engine.container(one_service(site)), "sh", "-c", script)


def copying(call: Call, engine: Callable[[Site], Docker]) -> Call:
    def check(site: Site, _: object) -> None:
        digest = hashlib.sha256(b"".join(map(Path.read_bytes, sorted(site.files.iterdir())))).hexdigest()
        copied = in_container(site, engine(site), "cat /copy/* | sha256sum")
        assert digest.encode() in copied, "the copy differs"

    return replace(call, check=check, prepare=lambda site: in_container(site, engine(site), "rm -rf /copy"))


def on_app(title: str, command: str, check: Check, prepare: Callable[[Site], object] | None = None) -> Row:
    call = Call(title, lambda site: site.cli(*command.split(), cwd=site.app.directory), check, prepare)
    return Row(call, VERSION, grows=False)


def edit(site: Site) -> None:
    site.app.version = word(site.rng)
    site.app.write()


def deploy_a_mistake(site: Site) -> None:
    site.wait(site.deploy(replace(site.app, version="mistake")))
    site.app.write()


def runs_the_file(site: Site, _: object) -> None:
    running = site.cli("exec", site.app.service("web"), "sh", "-c", "echo $VERSION").decode().strip()
    assert running == site.app.version, f"version {running} runs instead of {site.app.version}"


def add_stack(site: Site) -> None:
    site.projects.append(site.new_project())
    site.wait(site.deploy(site.projects[-1]))


def remove_stack(site: Site) -> str:
    name = site.projects.pop().name
    site.cli("stack", "rm", "--volumes", "--yes", name)
    return name


def is_gone(site: Site, stack: str) -> None:
    assert stack.encode() not in site.docker("ps"), f"{stack} still has containers"


CHANGES = (
    Row(
        copying(cli("cp DIR SERVICE:/copy", HELLO), lambda site: site.docker),
        copying(dockerd("cp DIR CONTAINER:/copy", HELLO), lambda site: site.dockerd),
    ),
    on_app("`stack plan`", "stack plan --detailed-exitcode", naming(lambda site: [site.app.name])),
    on_app("Unchanged `deploy`", "deploy", runs_the_file),
    on_app("One-line `deploy`", "deploy", runs_the_file, edit),
    on_app("`stack rollback`", "stack rollback", runs_the_file, deploy_a_mistake),
    Row(Call("`stack rm --volumes`", remove_stack, is_gone, add_stack), VERSION, grows=False),
)

# ------------------------------------------------------------------------------ backups


def back_up(site: Site) -> tuple[float, Path]:
    """Back up to a new destination. Setting it begins the work, so that is timed too."""
    began, destination = time.time(), site.directory / word(site.rng)
    destination.mkdir()
    secret = destination.with_suffix(".env")
    secret.write_text("RESTIC_PASSWORD=benchmark\n")
    site.cli("backup", "--to", str(destination), "--secret-file", str(secret), "--yes")
    site.cli("backup", "--now")
    return began, destination


def all_backed_up(site: Site, answer: tuple[float, Path]) -> None:
    began, destination = answer
    volumes = site.wait(site.client.volumes())
    site.cli("backup", "--off", "--yes")  # or it would run beside the other rows
    VOLUMES(site, [volume.spec.name for volume in volumes if volume.backups.at >= began])
    snapshots = len(list(destination.glob("**/snapshots/*")))
    assert snapshots >= len(volumes), f"{snapshots} snapshots for {len(volumes)} volumes"


def restic(site: Site, *more: str | Path) -> None:
    command = ["restic", "--repo", site.directory / "bare", "--cache-dir", site.directory / "cache", *more]
    output(command, os.environ | {"RESTIC_PASSWORD": "benchmark"}, site.directory)


def new_repository(site: Site) -> None:
    shutil.rmtree(site.directory / "bare", ignore_errors=True)
    restic(site, "init")


def volume_directories(site: Site) -> list[Path]:
    machines = site.cluster.lab.machines
    return sorted(file.parent for each in machines for file in each.state.glob("agent/volumes/*/*/owner"))


def back_up_a_sample(site: Site) -> None:
    for directory in volume_directories(site)[:RESTIC_SAMPLE]:
        restic(site, "backup", directory)


BACKUP = Row(
    Call("First backup", back_up, all_backed_up),
    Call(
        "`restic backup` of each volume",
        back_up_a_sample,
        prepare=new_repository,
        times=lambda site: max(1, len(volume_directories(site)) / RESTIC_SAMPLE),
    ),
)

ROWS = (*LOGS, *READS, *EVENTS, *CHANGES, BACKUP)
