"""Build the corpus with a real dockerd and buildx, and record the images in buildkit.json (`make record-builds`)."""

import io
import json
import os
import subprocess
import tarfile
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pyswarm.api.node_commands import BuildImage
from tests.builds.corpus import CASES, FAILED, RECORDED, base_build, builds, buildx_flags, describe
from tests.compose.differ import oracle
from tests.dockerd import dockerd, namespace


class Docker:
    """Docker's client with the buildx plugin, connected to one dockerd."""

    def __init__(self, address: str, config: Path) -> None:
        (config / "cli-plugins").mkdir(parents=True)
        (config / "cli-plugins" / "docker-buildx").symlink_to(oracle("docker-buildx"))
        self._program = oracle("docker")
        self._environment = {**os.environ, "DOCKER_HOST": address, "DOCKER_CONFIG": str(config)}

    def run(self, *arguments: str) -> bytes:
        command = [self._program, *arguments]
        return subprocess.run(command, env=self._environment, capture_output=True, check=True).stdout

    def build(self, request: BuildImage, output: str) -> bytes:
        return self.run("buildx", "build", output, *buildx_flags(request), request.context)

    def result(self, request: BuildImage) -> Mapping[str, Any]:
        try:
            self.build(request, "--tag=result")
        except subprocess.CalledProcessError as error:
            print("  failed:", *(line for line in error.stderr.decode().splitlines() if "ERROR: f" in line))
            return FAILED
        (inspected,) = json.loads(self.run("image", "inspect", "result"))
        with tarfile.open(fileobj=io.BytesIO(self.build(request, "--output=type=tar,dest=-"))) as files:
            return describe(inspected, files, request)


def main() -> None:
    recorded: dict[str, list[Mapping[str, Any]]] = {}
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp", prefix="builds-") as name,
        namespace(Path(name).name) as inside,
        dockerd(Path(name) / "dockerd", inside) as address,
    ):
        docker = Docker(address, Path(name) / "client")
        docker.build(base_build(Path(name) / "base"), "--tag=base")
        for title, case in CASES.items():
            print(title, flush=True)
            for request in builds(case, Path(name) / "cases" / title):
                if request.tags == ("result",):
                    recorded.setdefault(title, []).append(docker.result(request))
                else:
                    docker.build(request, f"--tag={request.tags[0]}")
    RECORDED.write_text(json.dumps(recorded, indent=1, sort_keys=True, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
