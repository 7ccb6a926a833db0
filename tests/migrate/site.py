"""Three lab machines that run a real Docker Swarm, with a pyswarm cluster next to it."""

import json
import os
import shutil
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from cli.migration.report import FREE_PORTS
from tests.compose.differ import oracle
from tests.dockerd import dockerd
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.postgres import postgres_context

APP = """#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
case $QUERY_STRING in
    add=*) echo "${QUERY_STRING#add=}" | tee -a /data/lines /cache/lines ;;
    sum=*) sha256sum < "${QUERY_STRING#sum=}" ;;
    cat=*) cat "${QUERY_STRING#cat=}" ;;
    env=*) env | sed -n "s/^${QUERY_STRING#env=}=//p" ;;
    get=*) wget -qO- "http://${QUERY_STRING#get=}/cgi-bin/app?env=NAME" ;;
esac
"""
SERVE = "#!/bin/sh\ntrap 'exit 0' TERM\nhttpd -f -p 80 -h /www &\nwait\n"


class Site:
    def __init__(self, cluster: LabCluster) -> None:
        self.cluster = cluster
        self.directory = cluster.directory
        self.machines = {each.name: each for each in cluster.lab.machines}
        self.sockets = {
            name: str(each.directory / "docker/docker.sock") for name, each in self.machines.items()
        }
        self._flags = [f"--docker-socket={self.sockets['m1']}", f"--output={self.directory / 'stacks'}"]
        self._flags += [f"--docker-socket={name}={path}" for name, path in self.sockets.items()]

    def _client(self, *argv: str, on: str, input: bytes = b"", env: dict[str, str] | None = None) -> str:
        variables = {
            "DOCKER_HOST": f"unix://{self.sockets[on]}",
            "DOCKER_CONFIG": str(self.directory / "config"),
        }
        done = subprocess.run(
            self.machines[on].argv(argv),
            input=input,
            capture_output=True,
            check=False,
            env={**os.environ, **variables, **(env or {})},
        )
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout.decode().strip()

    def docker(self, *arguments: str, on: str = "m1", input: bytes = b"") -> str:
        return self._client(oracle("docker"), *arguments, on=on, input=input)

    def inspect(self, kind: str, name: str, on: str = "m1") -> Any:
        return json.loads(self.docker(kind, "inspect", name, on=on))[0]

    def compose(self, name: str, text: str, *arguments: str, **env: str) -> Path:
        """Write a project's file, and run `docker compose up` on it."""
        file = self.directory / name / "compose.yml"
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
        self._client(oracle("docker-compose"), "-f", str(file), "up", "-d", *arguments, on="m1", env=env)
        return file

    def deploy(self, name: str, text: str) -> None:
        """Deploy a stack in Swarm, and wait until its tasks run."""
        self.docker(
            "stack", "deploy", "--detach", "--resolve-image=never", "-c", "-", name, input=text.encode()
        )
        self.wait_for_swarm(name)

    def wait_for_swarm(self, name: str) -> None:
        def complete() -> bool:
            rows = self.docker(
                "service", "ls", f"--filter=name={name}", "--format={{.Replicas}}"
            ).splitlines()
            return all(len(set(row.split()[0].split("/"))) == 1 and row != "0/0" for row in rows)

        until(complete, f"Swarm runs {name}", 120)

    def command(self, *arguments: str) -> list[str]:
        return ["pyswarm", "migrate", *self._flags, *arguments]

    def migrate(self, *arguments: str, code: int = 0) -> str:
        """Run `pyswarm migrate` on the manager, and return all of its output."""
        done = self.machines["m1"].exec(*self.command(*arguments))
        print(f"\n{time.strftime('%X')} $ pyswarm migrate {' '.join(arguments)}\n{done.stdout}{done.stderr}")
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def kill_at(self, line: str, *arguments: str, number: int = signal.SIGKILL) -> None:
        """Run `pyswarm migrate`. As soon as it prints this line, send it the signal and close its output."""
        first, seen = self.machines["m1"], ""
        argv = first.argv(self.command(*arguments))
        with subprocess.Popen(argv, env=first.environment, stdout=subprocess.PIPE, text=True) as process:
            for printed in process.stdout or ():
                seen += printed
                if line in printed:
                    process.send_signal(number)
                    return
        raise AssertionError(f"{line!r} was not printed:\n{seen}")

    def start_pyswarm(self) -> None:
        lab = self.cluster.lab
        first, *others = lab.machines
        lab.init(*FREE_PORTS.split())
        for machine in others:
            *flags, _ = lab.join_arguments(machine)
            machine.pyswarm("join", *flags, f"{first.address}:2387")

    def add_image(self, name: str, root: Path, *changes: str, on: tuple[str, ...]) -> None:
        """Import a directory as an image with the same id on all these machines."""
        shutil.copy(shutil.which("busybox") or "", root / "bin/busybox")
        for applet in subprocess.check_output([root / "bin/busybox", "--list"], text=True).split():
            if not (root / "bin" / applet).exists():
                (root / "bin" / applet).symlink_to("busybox")
        archive = root.with_suffix(".tar")
        with tarfile.open(archive, "w") as tar:
            tar.add(root, arcname=".")
        self.docker("import", *(f"--change={each}" for each in changes), str(archive), name, on=on[0])
        self.docker("save", "-o", str(archive), name, on=on[0])
        for machine in on[1:]:
            self.docker("load", "-i", str(archive), on=machine)

    def add_postgres(self, on: str) -> None:
        root = postgres_context(self.directory) / "root"
        (root / "bin").mkdir(exist_ok=True)
        os.chown(root / "data", 70, 70)
        self.add_image(
            "postgres", root, "ENV PATH=/usr/lib/postgresql/bin:/bin", "USER 70", 'CMD ["/start"]', on=(on,)
        )


@contextmanager
def running_site() -> Iterator[Site]:
    """Start Swarm. Its image `app` serves `APP`, and declares an anonymous volume at /cache."""
    cluster = LabCluster("m", managers=1, workers=2)
    with ExitStack() as stack:
        stack.callback(cluster.leave)
        site = Site(cluster)
        for machine in cluster.lab.machines:
            stack.enter_context(
                dockerd(
                    machine.directory / "docker", machine.argv(["env"]), [f"--cgroup-parent={machine.cgroup}"]
                )
            )
        first, *others = cluster.lab.machines
        site.docker("swarm", "init", f"--advertise-addr={first.address}")
        token = site.docker("swarm", "join-token", "-q", "worker")
        for machine in others:
            site.docker("swarm", "join", f"--token={token}", f"{first.address}:2377", on=machine.name)
        root = site.directory / "app"
        for path, text in {"www/cgi-bin/app": APP, "bin/serve": SERVE}.items():
            (root / path).parent.mkdir(parents=True)
            (root / path).write_text(text)
            (root / path).chmod(0o755)
        site.add_image(
            "app", root, 'CMD ["/bin/serve"]', "VOLUME /cache", "ENV PATH=/bin", on=tuple(site.machines)
        )
        yield site
