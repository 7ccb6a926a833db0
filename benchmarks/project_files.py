"""Measure deploys of a project that binds a directory of many files, on a real node.

    python -m benchmarks.project_files [--files 4000 40000]      (as root)

Each file has 2 KiB that compress to about half. A deploy is timed from listing the files until its task runs, and is
compared with `tar czf` of the same directory.
"""

import argparse
import os
import random
import subprocess
import tempfile
import time
from pathlib import Path

from deployer.binds import bundles
from deployer.builds.context_sync import MIN_FILE_AGE_NS
from pyswarm.api import DeployRequest
from pyswarm.client import Client
from pyswarm.remote import releases
from pyswarm.rules.bundles.names import CONTENT
from pyswarm.specs import STACK_LABEL, ContainerSpec, Mount, ServiceSpec, TaskSpec, UpdateConfig
from tests.e2e.cluster import Cluster, busybox_context


def fill(site: Path, files: int) -> None:
    generator = random.Random(files)
    for number in range(files):
        path = site / str(number // 100) / str(number)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(generator.randbytes(1024).hex())
    time.sleep(MIN_FILE_AGE_NS / 1e9)  # the digests of newer files are not cached


async def deploy(client: Client, site: Path) -> int:
    """Deploy a stack that mounts the directory, and return the bytes sent."""
    stack = site.name
    tree = {f"{CONTENT}/{path.parent.name}/{path.name}": path for path in site.glob("*/*")}
    (bundle,) = (await bundles.pack(client, stack, {"./site": tree})).values()
    sent = await bundles.upload(client, stack, [bundle])
    mount = Mount(
        type="bundle",
        bundle=bundle.id,
        volume_subpath=CONTENT,
        target="/site",
        read_only=True,
        project_path="./site",
    )
    command = ("tail", "-f", "/site/0/0")
    container = ContainerSpec(image="busybox", command=command, stop_signal="SIGKILL", mounts=(mount,))
    service = ServiceSpec(
        name=f"{stack}_web",
        labels={STACK_LABEL: stack},
        task=TaskSpec(container=container),
        update=UpdateConfig(monitor=0.1),
    )
    response = await client.deploy(DeployRequest(stack=stack, services=(service,)))
    assert (await releases.outcome(client, stack, response.stack_revision.number)).state == "succeeded"
    return sent


def measure(cluster: Cluster, site: Path, files: int) -> None:
    fill(site, files)
    began = time.monotonic()
    subprocess.run(["tar", "czf", site.with_suffix(".tgz"), "-C", site, "."], check=True)
    tar = time.monotonic() - began
    for step in ("first deploy", "unchanged", "one changed"):
        if step == "one changed":
            (site / "0" / "0").write_text("changed")
        began = time.monotonic()
        sent = cluster.ask(lambda client: deploy(client, site))
        seconds = time.monotonic() - began
        print(
            f"{files} files, {step}: {seconds:.1f} s, {seconds / tar:.1f} times tar, {sent >> 10} KiB sent",
            flush=True,
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, nargs="+", default=[4000, 40_000])
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        os.environ["XDG_CACHE_HOME"] = str(directory / "cache")
        (directory / "node").mkdir()
        cluster = Cluster(directory / "node")
        cluster.init()
        try:
            cluster.build("busybox", busybox_context(directory))
            for files in arguments.files:
                measure(cluster, directory / f"site{files}", files)
            print(f"load average: {os.getloadavg()[0]:.1f}")
        finally:
            cluster.leave()


if __name__ == "__main__":
    main()
