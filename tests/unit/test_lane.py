import json
import socket
import subprocess
import sys
from contextlib import contextmanager

from tests import lane

SHOW = """
import json, sys
from tests import lane
ports = [lane.FIRST_PORT, lane.FIRST_PORT + 899, *(lane.free_port() for _ in range(900))]
print(json.dumps([*ports, *lane.lab("a"), *lane.lab("t")]), flush=True)
sys.stdin.read()
"""


@contextmanager
def other_run():
    with subprocess.Popen([sys.executable, "-c", SHOW], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as run:
        yield set(json.loads(run.stdout.readline()))


def test_runs_with_the_same_environment_share_no_port_or_name():
    own = {lane.FIRST_PORT, lane.free_port(), *lane.lab("a")}
    with other_run() as first, other_run() as second:
        assert not first & second
        assert not own & (first | second)


def test_a_port_in_use_is_passed_over():
    with socket.create_server(("127.0.0.1", taken := lane.free_port())):
        assert taken not in {lane.free_port() for _ in range(900)}
