"""Builds cases with a real dockerd's BuildKit, and remembers the outcomes."""

import hashlib
import json
import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import asdict
from pathlib import Path

import docker

from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage
from pyswarm.host import durable
from tests.builds.corpus import builds, buildx_flags
from tests.builds.seeds.bases import BASES, base_builds
from tests.builds.seeds.generator import DOWNLOADS, Case
from tests.builds.seeds.outcomes import Outcome
from tests.compose.differ import oracle
from tests.dockerd import dockerd


def expected_outcomes(cases: Sequence[Case], cache: Path, directory: Path) -> list[list[Outcome]]:
    """Return the outcomes of each case's builds. Cases that `cache` lacks are built in the new `directory`."""
    cache.mkdir(parents=True, exist_ok=True)
    records = [cache / f"{_digest(case)}.json" for case in cases]
    missing = {record: case for record, case in zip(records, cases, strict=True) if not record.exists()}
    if missing:
        with _running_buildkit(directory) as buildkit:
            for record, case in missing.items():
                outcomes = buildkit.build_case(case, directory / record.stem)
                durable.write(record, json.dumps([asdict(outcome) for outcome in outcomes]).encode())
    return [[Outcome(**fields) for fields in json.loads(record.read_text())] for record in records]


def _digest(case: Case) -> str:
    return hashlib.sha256(json.dumps([case, BASES, DOWNLOADS], sort_keys=True).encode()).hexdigest()[:24]


@contextmanager
def _running_buildkit(directory: Path) -> Iterator[_BuildKit]:
    with (
        dockerd(directory, more=["--storage-driver=overlay2"]) as address,
        closing(docker.APIClient(address)) as client,
    ):
        buildkit = _BuildKit(address, client, directory)
        for request in base_builds(directory / "bases"):
            outcome = buildkit.build(request)
            assert not outcome.failed, outcome.error
        yield buildkit


class _BuildKit:
    def __init__(self, address: str, client: docker.APIClient, directory: Path) -> None:
        self._client = client
        self._directory = directory
        self._buildx = oracle("docker-buildx")
        self._environment = {
            "PATH": os.environ["PATH"],
            "DOCKER_HOST": address,
            "DOCKER_CONFIG": str(directory / "client"),
            "BUILDX_GIT_INFO": "false",
            "BUILDX_METADATA_PROVENANCE": "disabled",
        }

    def build_case(self, case: Case, directory: Path) -> Iterator[Outcome]:
        for request in builds(case, directory):
            outcome = self.build(request)
            yield outcome
            if outcome.failed:
                return  # timing decides which steps of other stages reached the cache

    def build(self, request: BuildImage) -> Outcome:
        (tag,) = request.tags
        # This dockerd has no bridge, so both builders use the host's network.
        flags = [f"--tag={tag}", "--network=host", "--progress=plain", *buildx_flags(request)]
        dockerfile = Path(request.context, "Dockerfile").read_bytes().decode()
        if "--parents" in dockerfile:
            flags.append("--file=-")
        process = subprocess.run(
            [self._buildx, "build", *flags, request.context],
            input=_without_parents(dockerfile),
            env=self._environment,
            capture_output=True,
            text=True,
            check=False,
        )
        if process.returncode:
            assert "failed to solve" in process.stderr, process.stderr
            return Outcome.of_failure(process.stderr.rpartition("failed to solve: ")[2].strip())
        inspected = self._client.inspect_image(tag)
        with self._mounted(inspected["GraphDriver"]["Data"] or {}) as root:
            return Outcome.of_image(inspected, root, process.stderr)

    @contextmanager
    def _mounted(self, layers: dict[str, str]) -> Iterator[Path]:
        """Mount an image's layers. Exporting a container instead would add Docker's own files."""
        root, empty = self._directory / "root", self._directory / "empty"
        root.mkdir(exist_ok=True)
        empty.mkdir(exist_ok=True)
        lower = [layers[name] for name in ("UpperDir", "LowerDir") if name in layers]
        if not lower:
            yield empty
            return
        mounts.mount("overlay", root, "overlay", mounts.MS_RDONLY, f"lowerdir={':'.join(lower)}:{empty}")
        try:
            yield root
        finally:
            mounts.unmount(root)


def _without_parents(dockerfile: str) -> str:
    """Select the files of `COPY --parents` with exclusions. Docker 28 has the flag only in a downloaded frontend."""
    return re.sub(r"--parents (\S+)", r"--exclude=* --exclude=!\1 .", dockerfile)
