"""Compare the GET throughput of a domain with `sign_in` to that of an open one, in the same proxy.

`python benchmarks/sign_in.py [--rounds N] [--requests N]`, as root. It needs h2load (Debian's nghttp2-client)."""

import argparse
import json
import sys
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks import ingress
from node_agent.proxy.gate import COOKIE
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster

UI, PRIVATE, PASSWORD = "ui.internal", "private.internal", "a password of some length"


def _cookie(lab: LabCluster) -> str:
    """Sign in as a browser does, and return the private domain's cookie."""
    jar = str(lab.directory / "cookies")

    def curl(url: str, *options: str) -> str:
        command = ("curl", "-fsk", "--noproxy", "*", "--connect-to", "::127.0.0.1:", "-b", jar, "-c", jar)
        return lab.first.exec(*command, "-H", f"Origin: https://{UI}", *options, url).stdout

    credentials = json.dumps({"name": "ann", "password": PASSWORD})
    until(lambda: curl(f"https://{UI}/api/session", "--json", credentials), "the web UI is served")
    location = curl(f"https://{PRIVATE}/", "-H", "Accept: text/html", "-w", "%{redirect_url}")
    visit = curl(f"https://{UI}/api/visit", "--json", json.dumps(dict(parse_qsl(urlsplit(location).query))))
    return curl(json.loads(visit)["url"], "-w", "%header{set-cookie}").partition(";")[0]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--requests", type=int, default=10_000, help="per round and domain")
    options = parser.parse_args()
    lab = LabCluster("a", 1, 0)
    try:
        lab.init()
        ingress.deploy(lab)
        lab.cli("swarm", "update", "--ui-domain", UI)
        lab.cli("user", "create", "ann", "--password-stdin", input=PASSWORD)
        lab.cli("service", "update", "--domain-add", f"{PRIVATE},port=80,sign-in", "bench_web")
        cookie = _cookie(lab)
        assert cookie.startswith(COOKIE)
        pid = ingress.proxy_pid(lab)
        proxies = {"open": ingress.Proxy(443, pid), "sign_in": ingress.Proxy(443, pid, PRIVATE, cookie)}
        for protocol, load in ingress.LOADS.items():
            results = ingress.take_turns(lab, proxies, load, options.rounds, options.requests)
            ingress.print_throughput(f"GET {protocol}", results, "open")
        print(f"Load average: {Path('/proc/loadavg').read_text().split()[0]}")
    finally:
        lab.leave()


if __name__ == "__main__":
    main()
