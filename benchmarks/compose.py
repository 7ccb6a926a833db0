"""Time the loading of Compose files, compared with `docker compose` and `docker stack config`.

    python benchmarks/compose.py

Each result is the best of five runs. pyswarm's times exclude the interpreter's startup and imports, which are shown
separately. Docker's times are for whole processes, which take about 30 ms to start.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).parents[1]
sys.path.insert(0, str(ROOT))
ROUNDS = 5
SERVICE = """\
  s{n}:
    image: registry.example.com/team/app:{n}
    command: ["serve", "--port", "80", "--name", "s{n}"]
    environment: {{A: 1, B: "two", HOME: "${{HOME}}", C: "${{MISSING:-default}}"}}
    ports: ["{port}:80", "9090"]
    volumes: ["data:/data", "./conf:/etc/app:ro"]
    networks: [front, back]
    healthcheck: {{test: curl -f localhost, interval: 10s, retries: 3}}
    labels: {{team: a, tier: web}}
    deploy: {{replicas: 2, resources: {{limits: {{cpus: "0.5", memory: 50M}}}}, update_config: {{order: start-first}}}}
"""


def document(services: int) -> str:
    """Return a version 3 file with the given number of services."""
    body = "".join(SERVICE.format(n=number, port=10_000 + number) for number in range(services))
    return (
        f'version: "3.8"\nservices:\n{body}networks: {{front: {{}}, back: {{}}}}\nvolumes: {{data: {{}}}}\n'
    )


def best_time(run: Callable[[], object]) -> float:
    """Return the seconds of the fastest of several runs."""
    times: list[float] = []
    for _ in range(ROUNDS):
        start = time.perf_counter()
        run()
        times.append(time.perf_counter() - start)
    return min(times)


def docker_binary(name: str) -> str:
    """Return the path of Docker's program with that name, from the tests' cache. It is downloaded if necessary."""
    script = ROOT / "tests" / "compose" / "get_oracle.sh"
    return subprocess.run([script, name], capture_output=True, text=True, check=True).stdout.strip()


def command_runner(command: list[str]) -> Callable[[], object]:
    """Return a function that runs the command, and raises an error if the command fails."""

    def run() -> object:
        return subprocess.run(command, capture_output=True, check=True)

    return run


def main() -> None:
    start = time.perf_counter()
    from compose.convert import convert_stack
    from compose.load import load_project
    from compose.plan import StackState, plan_stack

    print(f"import                       {1000 * (time.perf_counter() - start):8.1f} ms")
    compose, docker = docker_binary("docker-compose"), docker_binary("docker")
    environ = dict(os.environ)
    for services in (1, 10, 100, 1000):
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory) / "compose.yml"
            file.write_text(document(services))
            project = load_project([file], environ=environ)
            specs = convert_stack(project, "bench")
            rows = {
                "pyswarm load": lambda file=file: load_project([file], environ=environ),
                "pyswarm convert": lambda project=project: convert_stack(project, "bench"),
                "pyswarm plan": lambda specs=specs: plan_stack(specs, StackState(), True),
                "pyswarm canonical": lambda project=project: project.canonical(),
                "docker compose config": command_runner([compose, "-f", str(file), "config"]),
                "docker stack config": command_runner([docker, "stack", "config", "-c", str(file)]),
            }
            print(f"{services} services, {file.stat().st_size // 1024} KiB")
            for name, run in rows.items():
                print(f"  {name:<26} {1000 * best_time(run):8.1f} ms")


if __name__ == "__main__":
    main()
