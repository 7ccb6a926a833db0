"""Loading a large file, and the modules that the loader imports. benchmarks/compose.py measures its speed."""

import cProfile
import subprocess
import sys
from pathlib import Path

from compose.convert import convert_stack
from compose.load import load_project
from compose.plan import StackState, plan_stack

SERVICE = """\
  s{n}:
    image: app:{n}
    environment: {{A: 1, B: "two", C: "${{MISSING:-default}}"}}
    ports: ["{port}:80", "9090"]
    volumes: ["data:/data", "./conf:/etc/app:ro"]
    networks: [front, back]
    healthcheck: {{test: curl -f localhost, interval: 10s}}
    depends_on: [s{before}]
    deploy: {{replicas: 2, resources: {{limits: {{cpus: "0.5", memory: 50M}}}}}}
"""


def test_many_services_load_convert_and_plan(tmp_path: Path) -> None:
    services = 200
    body = "".join(
        SERVICE.format(n=number, port=10_000 + number, before=number - 1) for number in range(1, services)
    )
    file = tmp_path / "compose.yml"
    file.write_text(
        f"services:\n  s0: {{image: x}}\n{body}networks: {{front: , back: }}\nvolumes: {{data: }}\n"
    )
    specs = convert_stack(load_project([file], environ={}, project_name="p"), "s")
    changes = len(plan_stack(specs, StackState(), True).changes)
    assert changes == services + 4  # three networks, a volume


def test_the_hash_of_a_service_takes_no_more_calls_in_a_larger_project() -> None:
    def count_calls(services: int) -> int:
        text = "services:\n" + "".join(f"  s{number}: {{image: x}}\n" for number in range(services))
        project = load_project(["-"], environ={}, project_name="p", stdin=lambda: text)
        project.hash("s0")  # the first call imports hashlib
        with cProfile.Profile() as profile:
            project.hash("s0")
        return sum(entry.callcount for entry in profile.getstats())

    assert count_calls(50) == count_calls(1)


def test_importing_the_loader_does_not_import_grpc_code() -> None:
    code = (
        "import sys, compose.load, compose.convert, compose.plan; "
        "print('grpc' in sys.modules, 'asyncio' in sys.modules)"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stdout.strip() == "False False"
