"""The git job and the web UI stop at their memory cap, and say so."""

import subprocess
import sys

from aiohttp.test_utils import TestClient, TestServer

from pyswarm.api import GitJob, GitJobResult
from pyswarm.objects import GitSource
from pyswarm.plumbing.clock import SystemClock
from pyswarm.transport.wire import from_bytes, to_bytes
from web.app import application
from web.auth.password_auth import PasswordAuth

GREEDY_JOB = """
import runpy, threading
from deployer.checkout import Checkout

def allocate(*args):
    done = threading.Event()
    for _ in range(48):
        threading.Thread(target=done.wait, daemon=True).start()
    try:
        fits = bytes(800 << 20)  # untouched pages take no memory
    except MemoryError:
        raise SystemExit("the cap is too low") from None
    bytes(800 << 20)
    raise SystemExit("there is no cap")

Checkout.compose_files = allocate
runpy.run_module("deployer.git_job", run_name="__main__")
"""


def test_a_git_job_reports_its_cap(tmp_path):
    job = GitJob(source=GitSource(id="shop"), checkout=str(tmp_path), control=f"unix:{tmp_path}/control")
    done = subprocess.run([sys.executable, "-c", GREEDY_JOB], input=to_bytes(job), capture_output=True)
    assert done.returncode == 0, done.stderr
    result = from_bytes(GitJobResult, done.stdout)
    assert (result.outcome, "more than 1,536 MiB of memory" in result.error) == ("broken", True)


async def test_the_web_ui_reports_its_cap():
    async def greedy(request):
        raise ExceptionGroup("loading", [MemoryError()])

    app = application(PasswordAuth(None, SystemClock()), SystemClock())
    app.router.add_patch("/greedy", greedy)
    async with TestClient(TestServer(app)) as client:
        origin = str(client.make_url("").origin())
        response = await client.patch("/greedy", json={}, headers={"Origin": origin})
        assert (response.status, "1,536 MiB" in await response.text()) == (503, True)
