"""Measure pyswarm's reverse proxy on a one-node lab: its throughput, upload speed, and how soon changes take effect.

`python benchmarks/ingress.py [--traefik PATH] [--rounds N] [--requests N] [--domains N]`, as root. It needs h2load
(Debian's nghttp2-client).

pyswarm's proxy, which is HAProxy, is compared with a manually configured HAProxy and with Traefik. All three run at the
same time on the node, with ECDSA certificates, an access log, and the same backend task. The two comparison proxies
reach that task through a published port. The proxies are measured in turns, so other load on the machine affects them
all. Both HAProxy instances keep a copy of each request, so that they can retry it.

For POST, another manually configured HAProxy opens a new connection to the task for each request. That is the least
that a proxy must do so that an idle connection's end never fails a request that cannot be repeated. The row
"pyswarm, reusing" is a second domain of the same task, which has `reuse_connections`.
"""

import argparse
import asyncio
import contextlib
import http.client
import json
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks import slow_link
from pyswarm.client import Client
from pyswarm.objects import Service
from pyswarm.specs import Route
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster

HOST, REUSING_HOST = "bench.internal", "reusing.internal"
PUBLISHED, MANUAL, TRAEFIK, UNPOOLED = 9000, 8443, 8444, 8445
LOADS: Mapping[str, Sequence[str]] = {
    "HTTP/1.1": ("--h1", "--clients=16"),
    "HTTP/2": ("--clients=4", "--max-concurrent-streams=8"),
}
TASK_CONFIG = """global
  lua-load /task.lua
  nbthread 1
  maxconn 1000
defaults
  mode http
  timeout client 1m
frontend task
  bind :80-81
  option http-buffer-request
  http-request use-service lua.upload if { path /upload }
  http-request return status 200 content-type text/plain string "$TASK"
"""
TASK_SCRIPT = """core.register_service("upload", "http", function(applet)
  while #applet:receive(16384) > 0 do end
  applet:set_status(204)
  applet:start_response()
end)
"""
POST_BYTES, UPLOAD_BYTES, UPLOAD_ROUNDS = 200, 10 << 20, 3
MANUAL_CONFIG = """global
  maxconn 1000
  log stdout format raw local0
defaults
  mode http
  timeout connect 2s
  timeout client 1m
  timeout server 1m
frontend web
  bind :{port} ssl crt {pem} alpn h2,http/1.1
  log global
  option httplog
  option forwardfor
  http-request set-header X-Forwarded-Proto https
  use_backend task if {{ req.hdr(host),field(1,:) -i {host} }}
backend task
  retry-on conn-failure empty-response
  option redispatch 1
  http-request disable-l7-retry if !{{ method GET HEAD OPTIONS PUT DELETE }}
  server task {task}
"""
NO_POOL = "  http-reuse never\n  option http-server-close\n"


@dataclass(frozen=True)
class Proxy:
    port: int
    pid: int
    host: str = HOST
    cookie: str = ""


def deploy(lab: LabCluster) -> None:
    """Deploy the backend: an HAProxy that responds with its task's id. Its binary and libraries are mounted from the
    host."""
    lab.build("busybox", busybox_context(lab.directory))
    (lab.directory / "task.cfg").write_text(TASK_CONFIG)
    (lab.directory / "task.lua").write_text(TASK_SCRIPT)
    shared = [path for path in ("/usr", "/lib", "/lib64") if Path(path).exists()]
    web = {
        "image": "busybox",
        "command": [shutil.which("haproxy"), "-f", "/task.cfg"],
        "stop_signal": "SIGKILL",
        "environment": {"TASK": "{{.Task.ID}}"},
        "volumes": [
            *(f"{path}:{path}:ro" for path in shared),
            *(f"{lab.directory}/{name}:/{name}:ro" for name in ("task.cfg", "task.lua")),
        ],
        # The other proxies get their own port. Behind one source address, their connections would collide with the
        # TIME_WAIT sockets that pyswarm's have left in the task, and wait a second.
        "ports": [f"{PUBLISHED}:81"],
        "x-pyswarm": {
            "domains": [
                {"host": HOST, "port": 80, "https_redirect": False},
                {"host": REUSING_HOST, "port": 80, "https_redirect": False, "reuse_connections": True},
            ]
        },
    }
    lab.cli("stack", "deploy", "-c", "-", "bench", input=json.dumps({"services": {"web": web}}))
    until(lambda: _get(lab, HOST)[0] == 200 and list(_proxy_directory(lab).glob("*.pid")), "the proxy serves")


def _proxy_directory(lab: LabCluster) -> Path:
    return lab.run / "agent" / "proxy"


def proxy_pid(lab: LabCluster) -> int:
    return int(max(_proxy_directory(lab).glob("*.pid"), key=lambda path: int(path.stem)).read_text())


def _get(lab: LabCluster, host: str) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection(lab.first.address, timeout=30)) as connection:
        try:
            connection.request("GET", "/", headers={"Host": host})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            return 0, ""


# ------------------------------------------------------------------------------------------ throughput


@contextlib.contextmanager
def _run_proxy(lab: LabCluster, name: str, port: int, command: Sequence[str]) -> Iterator[Proxy]:
    with (lab.directory / f"{name}.log").open("ab") as log:
        with subprocess.Popen(lab.first.argv(command), stdout=log) as process:
            try:
                proxy_process = Proxy(port, process.pid)
                until(lambda: _load(lab, proxy_process, LOADS["HTTP/1.1"], 16), f"{name} serves")
                yield proxy_process
            finally:
                process.kill()


def _manual_haproxy(
    lab: LabCluster, pem: Path, port: int, more: str = ""
) -> contextlib.AbstractContextManager[Proxy]:
    config = lab.directory / f"manual-{port}.cfg"
    config.write_text(
        MANUAL_CONFIG.format(port=port, pem=pem, host=HOST, task=f"{lab.first.address}:{PUBLISHED}") + more
    )
    return _run_proxy(lab, f"haproxy-{port}", port, ["haproxy", "-f", str(config)])


def _traefik(lab: LabCluster, pem: Path, program: str) -> contextlib.AbstractContextManager[Proxy]:
    routes = {
        "http": {
            "routers": {"web": {"rule": f"Host(`{HOST}`)", "service": "task", "tls": {}}},
            "services": {
                "task": {"loadBalancer": {"servers": [{"url": f"http://{lab.first.address}:{PUBLISHED}"}]}}
            },
        },
        "tls": {"certificates": [{"certFile": str(pem), "keyFile": str(pem)}]},
    }
    (lab.directory / "traefik.yml").write_text(json.dumps(routes))
    flags = (
        f"--entryPoints.web.address=:{TRAEFIK}",
        f"--providers.file.filename={lab.directory}/traefik.yml",
        "--accessLog=true",
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
    )
    return _run_proxy(lab, "traefik", TRAEFIK, [program, *flags])


def _cpu_seconds(pid: int) -> float:
    return (
        sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9
    )


def _load(lab: LabCluster, proxy: Proxy, options: Sequence[str], requests: int) -> tuple[float, float] | None:
    """Return the requests per second and the proxy's CPU microseconds per request; None if any request failed."""
    before = _cpu_seconds(proxy.pid)
    command = ["h2load", *options, f"--requests={requests}", f"--connect-to={lab.first.address}:{proxy.port}"]
    command += [f"--header=cookie: {proxy.cookie}"] if proxy.cookie else []
    done = subprocess.run(
        [*command, f"https://{proxy.host}:{proxy.port}/"], capture_output=True, text=True, check=False
    )
    rate = re.search(r"([\d.]+) req/s", done.stdout)
    if rate is None or f"status codes: {requests} 2xx" not in done.stdout:
        return None
    return float(rate[1]), (_cpu_seconds(proxy.pid) - before) / requests * 1e6


def throughput(lab: LabCluster, traefik: str, rounds: int, requests: int) -> None:
    pem = lab.directory / "bench.pem"
    subprocess.run(
        [
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-subj", f"/CN={HOST}", "-keyout", str(pem), "-out", str(pem)),
        ],
        check=True,
        capture_output=True,
    )
    with contextlib.ExitStack() as stack:
        proxies = {
            "manual HAProxy": stack.enter_context(_manual_haproxy(lab, pem, MANUAL)),
            "pyswarm": Proxy(443, proxy_pid(lab)),
        }
        if traefik:
            proxies["Traefik"] = stack.enter_context(_traefik(lab, pem, traefik))
        body = lab.directory / "post"
        body.write_bytes(bytes(POST_BYTES))
        for_post = {
            "pyswarm, reusing": Proxy(443, proxy_pid(lab), REUSING_HOST),
            "without a pool": stack.enter_context(_manual_haproxy(lab, pem, UNPOOLED, NO_POOL)),
        }
        for method, data, more in (("GET", (), {}), ("POST", (f"--data={body}",), for_post)):
            for protocol, options in LOADS.items():
                results = take_turns(lab, proxies | more, (*options, *data), rounds, requests)
                print_throughput(f"{method} {protocol}", results)


def take_turns(
    lab: LabCluster, proxies: Mapping[str, Proxy], options: Sequence[str], rounds: int, requests: int
) -> dict[str, list[tuple[float, float]]]:
    results: dict[str, list[tuple[float, float]]] = {name: [] for name in proxies}
    for number in range(rounds):
        for name in list(proxies)[:: 1 if number % 2 else -1]:
            result = _load(lab, proxies[name], options, requests)
            assert result is not None, f"requests through {name} failed"
            results[name].append(result)
    return results


def print_throughput(
    title: str, results: Mapping[str, Sequence[tuple[float, float]]], baseline: str = "manual HAProxy"
) -> None:
    """Print each proxy's medians. Its ratios to the baseline and to Traefik are taken within each round."""
    peers = [peer for peer in (baseline, "Traefik") if peer in results]
    for name, own in results.items():
        rate, cpu = (statistics.median(column) for column in zip(*own, strict=True))
        parts = [f"{title:14}{name:17}{rate:7.0f} requests/s"]
        for peer in peers:
            ratios = [result[0] / base[0] for result, base in zip(own, results[peer], strict=True)]
            low, middle, high = statistics.quantiles(ratios)
            parts.append(f"{middle:.2f} of {peer} (quartiles {low:.2f} to {high:.2f})")
        print(*parts, f"{cpu:.0f} µs of CPU per request", sep=", ")


def distant_upload(lab: LabCluster) -> None:
    """Compare the time of one large upload over HTTP/2 and HTTP/1.1, from a client with a long round trip."""
    body = lab.directory / "upload"
    body.write_bytes(bytes(UPLOAD_BYTES))
    command = [
        *(
            sys.executable,
            slow_link.__file__,
            "curl",
            "-fsSk",
            "--noproxy",
            "*",
            "-H",
            "Expect:",
            "-T",
            str(body),
        ),
        *("--resolve", f"{HOST}:443:{slow_link.ADDRESS}", "-w", "%{time_total}", f"https://{HOST}/upload"),
    ]
    times = [
        [
            float(subprocess.check_output(lab.first.argv([*command, flag])))
            for flag in ("--http1.1", "--http2")
        ]
        for _ in range(UPLOAD_ROUNDS)
    ]
    http1, http2 = (statistics.median(column) for column in zip(*times, strict=True))
    print(
        f"Uploading {UPLOAD_BYTES >> 20} MiB at {slow_link.ROUND_TRIP * 1000:.0f} ms: "
        f"{http2:.2f} s over HTTP/2, {http1:.2f} s over HTTP/1.1, ratio {http2 / http1:.2f}"
    )


# ------------------------------------------------------------------------------------------ changes


def _poll(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "the change did not take effect"
        time.sleep(0.002)


def _update(lab: LabCluster, name: str, **changes: object) -> float:
    """Change a service's spec, and return the time at which the request was sent."""

    async def send() -> float:
        async with Client.local(lab.run / "pyswarm.sock") as client:
            service = await client.get(Service, name)
            sent = time.time()
            await client.update(service, replace(service.spec, **changes), resolve_image="never")
            return sent

    return asyncio.run(send())


def first_request(lab: LabCluster, rounds: int) -> None:
    """Scale the service from one task to two, and time how long the new task takes from RUNNING (by its agent's clock)
    to its first response through the proxy."""
    mode, times = lab.service("bench_web").spec.mode, list[float]()
    for _ in range(rounds):
        [old] = lab.wait_running("bench_web", 1)
        _update(lab, "bench_web", mode=replace(mode, replicas=2))
        _poll(lambda old=old: _get(lab, HOST) not in ((200, old.id), (0, "")))
        answered = time.time()
        [new] = [task for task in lab.wait_running("bench_web", 2) if task.id != old.id]
        times.append(answered - new.status.running_since)
        _update(lab, "bench_web", mode=mode)
        until(lambda: len(lab.containers()) == 1, "the second task has stopped")
    _print_times("From a running task to its first response", times)


def one_change(lab: LabCluster, rounds: int, domains: int) -> None:
    """Time how long a new domain takes to be routed: from the API request that adds it until the proxy redirects its
    HTTP requests instead of refusing them."""
    many = [argument for number in range(domains - 1) for argument in ("--domain", f"n{number}.internal")]
    lab.cli("service", "create", "-d", "--name", "many", "--replicas", "0", *many, "busybox")
    until(
        lambda: all(each.state != "pending" for each in lab.ask(Client.domains)), "all have certificates", 600
    )
    routes, times, cpu = lab.service("bench_web").spec.domains, list[float](), list[float]()
    daemons = [lab.pid("manager"), lab.pid("agent"), proxy_pid(lab)]
    for number in range(rounds):
        host, before = f"new{number}.internal", [_cpu_seconds(pid) for pid in daemons]
        sent = _update(lab, "bench_web", domains=(*routes, Route(host=host)))
        _poll(lambda host=host: _get(lab, host)[0] == 308)
        times.append(time.time() - sent)
        cpu.append(sum(_cpu_seconds(pid) - then for pid, then in zip(daemons, before, strict=True)))
        time.sleep(0.5)  # for the new domain's certificate, which is another change
    assert proxy_pid(lab) == daemons[-1], "the proxy was reloaded"
    _print_times(f"From adding one domain to {domains} until it is routed", times)
    _print_times("CPU time of manager, agent and proxy until then", cpu)


def _print_times(title: str, seconds: Sequence[float]) -> None:
    print(f"{title}: median {statistics.median(seconds) * 1000:.0f} ms, longest {max(seconds) * 1000:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--traefik", default=shutil.which("traefik") or "", help="the path of the Traefik binary"
    )
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--requests", type=int, default=10_000, help="per round and proxy")
    parser.add_argument("--domains", type=int, default=500, help="0 skips the measurements of changes")
    options = parser.parse_args()
    if not shutil.which("h2load"):
        parser.error("h2load is not installed: apt-get install nghttp2-client")
    if not options.traefik:
        print("Skipping Traefik: pass --traefik with the path of its binary (conda-forge has it)")
    lab = LabCluster("a", 1, 0)
    try:
        lab.init()
        deploy(lab)
        throughput(lab, options.traefik, options.rounds, options.requests)
        distant_upload(lab)
        if options.domains:
            first_request(lab, options.rounds)
            one_change(lab, options.rounds, options.domains)
        print(f"Load average: {Path('/proc/loadavg').read_text().split()[0]}")
    finally:
        lab.leave()


if __name__ == "__main__":
    main()
