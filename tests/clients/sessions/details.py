"""Details in which tools rely on dockerd's behaviour: lifecycle, owners, events and accepted input.

Needs DOCKER_HOST and the image `busybox` in the engine, which is a swarm's manager; prints the answers.
"""

import io
import json
import subprocess
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from docker import types
from docker_py import IDLE, api, of, report, until
from single_requests import inspect, output, request, request_create, started

STUBBORN = ["sh", "-c", "trap '' TERM; touch /ready; while :; do sleep 1; done"]
EXITS_ON_TERM = ["sh", "-c", "trap 'exit 7' TERM; touch /ready; while :; do sleep 1 & wait; done"]


def run_in(container, command, **options):
    return api.exec_start(api.exec_create(container, command, **options)).decode().strip()


def ready(command, **options):
    """Start a container, and wait until it has set its signal handler."""
    id = started(command, **options)
    until(lambda: run_in(id, ["sh", "-c", "test -e /ready && echo yes"]))
    return id


def events_of(container):
    return closing(api.events(decode=True, filters={"type": "container", "container": container}))


def next_event(stream, action):
    return next(event["Actor"]["Attributes"] for event in stream if event["Action"] == action)


def lifecycle():
    check = {"Test": ["CMD", "test", "-e", "/ok"], "Interval": 10**8, "Retries": 1}
    one = started(Healthcheck=check)
    until(lambda: inspect(one)["State"]["Health"]["Status"] == "unhealthy")
    run_in(one, "touch /ok")
    until(lambda: inspect(one)["State"]["Health"]["Status"] == "healthy")
    report("unhealthy, then healthy", inspect(one)["State"]["Status"], inspect(one)["RestartCount"])
    guest = started(host={"NetworkMode": f"container:{one}"})
    api.kill(one)
    report("outlives its network's owner", run_in(guest, "echo alive"))

    (node,) = api.nodes()
    api.update_node(node["ID"], node["Version"]["Index"], {**node["Spec"], "Availability": "drain"})
    try:
        report("on a drained node", output("echo started"), run_in(guest, "echo alive"))
    finally:
        api.update_node(node["ID"], api.inspect_node(node["ID"])["Version"]["Index"], node["Spec"])


def tasks():
    template = types.TaskTemplate(types.ContainerSpec("busybox", IDLE, stop_signal="SIGKILL"))
    service = api.create_service(template, name="inspected")["ID"]
    (task,) = until(
        lambda: [each for each in api.tasks({"service": service}) if each["Status"]["State"] == "running"]
    )
    form = "{{.Status.State}} {{.Slot}} {{.NodeID}} {{.Status.ContainerStatus.ContainerID}}"
    state, slot, node, container = subprocess.check_output(
        ["docker", "inspect", "-f", form, task["ID"][:12]], text=True
    ).split()
    report("docker inspect TASK", state, slot, node == task["NodeID"], run_in(container, "echo reached"))
    api.remove_service(service)
    until(lambda: not api.containers(all=True, filters={"label": "com.docker.swarm.service.name=inspected"}))


def owners():
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        info = tarfile.TarInfo("f")
        info.uid, info.gid = 1042, 1043
        tar.addfile(info)
    for user in ("", "500:600"):
        one = started(User=user, host={"GroupAdd": ["777"]})
        for flag in ("0", "1"):
            request("PUT", f"/containers/{one}/archive", data=data.getvalue(), path="/", copyUIDGID=flag)
            report(f"user {user!r}, copyUIDGID={flag}", run_in(one, "stat -c %u:%g /f"))
    report("exec keeps added groups", run_in(one, "id -G", user="5:5"))
    report("an empty archive", request("PUT", f"/containers/{one}/archive", data=b"", path="/").status_code)
    with tarfile.open(fileobj=io.BytesIO(b"".join(api.get_archive(one, "/")[0]))) as tar:
        report("names below the root", [name for name in tar.getnames() if name in ("", "/", "f", "/f")])
    subprocess.run(["docker", "cp", "-q", f"{one}:/", "root"], check=True)
    report("the root is copied", Path("root/f").exists(), Path("root/bin/busybox").exists())


def volumes_and_networks():
    first = started(["touch", "/test/foo"], Volumes={"/test": {}})
    api.wait(first)
    report("inherited", output("ls /test", Volumes={"/test": {}}, host={"VolumesFrom": [first]}))

    (Path(api.create_volume("fresh")["Mountpoint"]) / "seed").write_text("filled before the first start")
    report(
        "in df",
        "fresh" in [each["Name"] for each in request("GET", "/system/df", type="volume").json()["Volumes"]],
    )
    user = started(["cat", "/v/seed"], host={"Binds": ["fresh:/v"]})
    api.wait(user)
    report("its content", api.logs(user))
    api.remove_container(user)
    api.remove_volume("fresh")

    api.create_network("asked", ipam=types.IPAMConfig(pool_configs=[types.IPAMPool("10.77.8.0/24")]))
    network = api.inspect_network("asked")
    report("as asked for", network["IPAM"]["Config"], of(network, "Options"))
    api.remove_network("asked")


def events():
    one = ready(STUBBORN, StopSignal="SIGTERM")
    with events_of(one) as stream, ThreadPoolExecutor() as pool:
        api.exec_start(api.exec_create(one, ["sh", "-c", "exit 3"]), detach=True)
        report(
            "detached exec",
            next(code for _ in range(9) if (code := next_event(stream, "exec_die")["exitCode"]) > "1"),
        )
        stopping = pool.submit(request, "POST", f"/containers/{one}/stop", t=100)
        report("signalled", next_event(stream, "kill")["signal"], inspect(one)["State"]["Running"])
        api.kill(one)
        report("stopped", stopping.result().status_code, next_event(stream, "die")["exitCode"])

    two = ready(EXITS_ON_TERM)
    url = f"{api.base_url}/v1.51/containers/{two}/wait"
    with events_of(two) as stream, api.post(url, stream=True, timeout=120) as waiting:
        api.restart(two, timeout=100)
        report("wait across a restart", waiting.json()["StatusCode"], next_event(stream, "die")["exitCode"])

    subprocess.run(["docker", "run", "--name", "brief", "busybox", "true"], check=True)
    until_now = str(int(time.time()) + 1)
    wanted = json.dumps({"container": ["brief"], "event": ["create", "attach", "start"]})
    for since in ({"since": "0"}, {}):
        lines = request("GET", "/events", until=until_now, filters=wanted, **since).text.splitlines()
        report(f"past events {since}", [json.loads(line)["Action"] for line in lines])


def images():
    chain = ["busybox"]
    for name, changes in (("a", None), ("b", None), ("c", "ONBUILD RUN true")):
        api.wait(one := started(["touch", f"/{name}"], Image=chain[-1]))
        chain.append(api.commit(one, changes=changes)["Id"])
    report("commits of unnamed images", output("ls /a /b /c", Image=chain[-1]))
    report("a trigger", api.inspect_image(chain[-1])["Config"]["OnBuild"])
    for container in api.containers(all=True):
        api.remove_container(container, force=True)
    api.remove_image(chain[-1])

    with tarfile.open(fileobj=io.BytesIO(b"".join(api.get_image("busybox:latest")))) as tar:

        def read(name):
            return json.load(tar.extractfile(name))

        (entry,), (legacy,) = read("index.json")["manifests"], read("manifest.json")
        manifest = read(f"blobs/{entry['digest'].replace(':', '/')}")
        blobs = [
            f"blobs/{each['digest'].replace(':', '/')}" for each in (manifest["config"], *manifest["layers"])
        ]
        report("saved", read("oci-layout"), entry["mediaType"], entry["annotations"], legacy["RepoTags"])
        report(
            "both indexes agree",
            blobs == [legacy["Config"], *legacy["Layers"]],
            manifest["layers"][0]["mediaType"],
        )

    report("tag sha256:x", request("POST", "/images/busybox/tag", repo="sha256", tag="x").ok)
    report(
        "import of nothing",
        "error" not in request("POST", "/images/create", data=b"", fromSrc="-", repo="nothing").text,
    )
    api.remove_image("nothing")
    for version in ("1.43", "1.44"):
        listed, one = (
            request("GET", path, version=version).json() for path in ("/images/json", "/images/busybox/json")
        )
        report(f"VirtualSize in {version}", "VirtualSize" in listed[0], "VirtualSize" in one)
    report("the earlier until holds", api.images(filters={"until": ["1000", str(int(time.time()) + 100)]}))


def small_ones():
    one = started(WorkingDir="/tmp/", Tty=True, host={"Annotations": {"a": "b"}})
    report("WorkingDir", inspect(one)["Config"]["WorkingDir"])
    report("annotations", api.containers(filters={"id": one})[0]["HostConfig"]["Annotations"])
    report("SIG42", request("POST", f"/containers/{one}/kill", signal="SIG42").status_code)
    stats = request("GET", f"/containers/{one}/stats", stream="0", **{"one-shot": "1"}).json()
    report("one-shot stats", stats["precpu_stats"].get("online_cpus", 0))
    with events_of(one) as stream:
        api.resize(one, 20, 30)
        report("resized", of(next_event(stream, "resize"), "height width"))
    waiting = api.exec_create(one, "sh", tty=True)["Id"]
    api.kill(one)
    report("resizing a dead container's exec", request("POST", f"/exec/{waiting}/resize", h=1, w=1).ok)
    report("an empty command", request_create([""]).status_code)
    odd = started(Healthcheck={"Test": ["ODD", "true"]})
    report(
        "an unknown health test", inspect(odd)["Config"]["Healthcheck"], inspect(odd)["State"].get("Health")
    )
    report("writable-cgroups=1", output("echo started", host={"SecurityOpt": ["writable-cgroups=1"]}))


if __name__ == "__main__":
    for part in (lifecycle, tasks, owners, volumes_and_networks, events, images, small_ones):
        print(f"\n## {part.__name__}", flush=True)
        part()
        for container in api.containers(all=True):
            api.remove_container(container, force=True, v=True)
