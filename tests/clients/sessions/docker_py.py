"""A docker-py session that manages containers, networks, volumes, images and services.

Needs DOCKER_HOST and the image `busybox` in the engine, which must be a swarm manager. Prints the responses.
"""

import io
import json
import tarfile
import time
from pathlib import Path

import docker
from docker import types
from docker.errors import APIError, BuildError, ContainerError

client = docker.from_env(timeout=120)
api = client.api
IDLE = ["sleep", "600"]


def report(what, *values):
    print(f"{what}:", *(json.dumps(value, sort_keys=True, default=repr) for value in values))


def refused(what, call, *arguments, **options):
    try:
        call(*arguments, **options)
        report(what, "done")
    except APIError as error:
        report(what, type(error).__name__, error.status_code)


def fails(what, call, *arguments, **options):
    """Check only that the call fails. The API reference names no status here, and dockerd's comes from SwarmKit or
    libnetwork."""
    try:
        call(*arguments, **options)
        report(what, "done")
    except APIError:
        report(what, "refused")


def of(struct, names):
    """Treat Go's nil and empty values as equal, as clients do."""
    return {name: None if struct.get(name) in ([], {}) else struct.get(name) for name in names.split()}


def until(condition):
    for _ in range(1200):
        if found := condition():
            return found
        time.sleep(0.05)
    raise TimeoutError


def archive(files):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content))
    return data.getvalue()


def idle(**options):
    return client.containers.run("busybox", IDLE, detach=True, **options)


def one_offs():
    run = client.containers.run
    report("output", run("busybox", "echo hello", remove=True))
    report("streamed", b"".join(run("busybox", ["sh", "-c", "echo a; echo b"], stream=True)))
    report("groups", run("busybox", "id -G", user="5:6", group_add=[1000, "1001"]))
    report("no network", run("busybox", "grep -c : /proc/net/dev", network_disabled=True))
    report("braces", run("busybox", ["sh", "-c", "echo $A"], environment={"A": "{{range .}}{{.Task.ID}}"}))
    report("a long name", run("busybox", "echo named", name="runner-" * 15))
    report("no log", run("busybox", "echo hello", log_config={"type": "none"}))
    try:
        run("busybox", ["sh", "-c", "echo why >&2; exit 3"])
    except ContainerError as error:
        report("failed", error.exit_status, error.stderr)
    refused("no such program", run, "busybox", "nosuch")
    refused("no such user", run, "busybox", "true", user="nosuch")
    refused("no such image", client.containers.create, "nosuch", "true")
    fails("no such network", run, "busybox", "true", network="nosuch")
    refused("no such log driver", client.containers.create, "busybox", "true", log_config={"type": "x"})
    refused("a bad name", client.containers.create, "busybox", "true", name="a b")
    refused("too little memory", client.containers.create, "busybox", "true", mem_limit=100)


def settings():
    for names, options in {
        "Memory MemoryReservation": {"mem_limit": "64m", "mem_reservation": "32m"},
        "MemorySwappiness OomScoreAdj": {"mem_swappiness": 40, "oom_score_adj": 100},
        "CpuShares CpusetCpus CpuQuota CpuPeriod": {
            "cpu_shares": 512,
            "cpuset_cpus": "0",
            "cpu_quota": 50000,
        },
        "CapAdd CapDrop": {"cap_add": ["net_admin"], "cap_drop": ["ALL"]},
        "Devices DeviceCgroupRules": {
            "devices": ["/dev/null:/dev/n:r"],
            "device_cgroup_rules": ["c 7:1 rwm"],
        },
        "Dns DnsSearch DnsOptions ExtraHosts": {"dns_search": ["a.test"], "extra_hosts": {"db": "127.0.0.9"}},
        "PidMode IpcMode UTSMode UsernsMode": {
            "pid_mode": "host",
            "ipc_mode": "shareable",
            "uts_mode": "host",
        },
        "NetworkMode CgroupnsMode Runtime": {
            "network_mode": "host",
            "cgroupns": "private",
            "runtime": "runc",
        },
        "RestartPolicy Init ShmSize": {"restart_policy": {"Name": "on-failure", "MaximumRetryCount": 2}},
        "LogConfig": {"log_config": {"type": "", "config": {}}},
        "PortBindings PublishAllPorts": {"ports": {"80/tcp": [("127.0.0.1",), None], "53/udp": None}},
        "Tmpfs": {"tmpfs": {"/u": ""}},
    }.items():
        report("asked", of(client.containers.create("busybox", "true", **options).attrs["HostConfig"], names))
    made = client.containers.create("busybox", "a b", entrypoint="echo", labels=["x"], domainname="d.test")
    report("config", of(made.attrs["Config"], "Cmd Entrypoint Labels Domainname AttachStdout Volumes User"))
    report("created", of(made.attrs, "Path Args RestartCount Mounts Platform ExecIDs"), made.attrs["State"])


def a_life():
    one = idle(name="one", labels={"day": "py"}, ports={"80/tcp": ("127.0.0.1",)})
    refused("the same name", idle, name="one")
    listed = api.containers(filters={"label": "day=py"}, size=True)[0]
    report("listed", of(listed, "Names Image Command State Labels"), "SizeRootFs" in listed)
    report("port", [each["HostIp"] for each in api.port("one", 80)])
    report("top", one.top()["Titles"], one.top(ps_args="waux")["Titles"], one.top()["Processes"][0][-1])
    report(
        "figures",
        sorted({"cpu_stats", "memory_stats", "networks", "blkio_stats"} & set(one.stats(stream=False))),
    )
    report(
        "exec",
        one.exec_run(["sh", "-c", "echo $A; pwd >&2"], environment={"A": "1"}, workdir="/bin", demux=True),
    )
    report("exec on a terminal", one.exec_run("echo hi", tty=True, demux=True))
    for stream in ("stdout", "stderr"):
        report(f"exec without {stream}", one.exec_run("sh -c 'echo out; echo err >&2'", **{stream: False}))
    lost = one.exec_run("true", workdir="relative")
    report(
        "exec that its node refuses",
        lost.exit_code > 125,
        lost.output.endswith(b"\r\n"),
        b"HTTP" in lost.output,
    )
    report("exec of nothing", one.exec_run("nosuch").exit_code)
    waiting = api.exec_create("one", "true", user="7")
    report("exec before its start", of(api.exec_inspect(waiting), "Running ExitCode ProcessConfig"))
    one.put_archive("/bin", archive({"given/file": b"text"}))
    one.put_archive("/bin", archive({"yes": b"mine"}))
    report("file in the place of a link", one.exec_run("cat /bin/yes"))
    report("file", of(one.get_archive("/bin/given/file")[1], "name size mode linkTarget"))
    report("changes", sorted((each["Path"], each["Kind"]) for each in one.diff()))
    one.exec_run("mkdir -p /bin/given/folder/full")
    one.put_archive("/bin/given", archive({"folder": b"a file now"}))
    report("file in the place of a directory", one.exec_run("cat /bin/given/folder"))
    refused("squashed", lambda: list(api.build(fileobj=io.BytesIO(b"FROM busybox"), squash=True)))
    refused("no such file", one.get_archive, "/nosuch")
    refused("into a file", one.put_archive, "/bin/given/file", archive({"x": b""}))
    refused("removed while it runs", one.remove)
    refused("no such signal", one.kill, "NOSUCH")
    one.pause()
    refused("paused twice", one.pause)
    refused("exec while paused", one.exec_run, "true")
    refused("started while paused", one.start)
    one.unpause()
    one.rename("two")
    one.update(mem_limit="64m", memswap_limit="128m", restart_policy={"Name": "always"})
    one.restart(timeout=0)
    one.reload()
    report("changed", one.name, one.status, of(one.attrs["HostConfig"], "Memory MemorySwap RestartPolicy"))
    one.kill()
    report("killed", one.wait()["StatusCode"], api.inspect_container("two")["State"]["Status"])
    for call in (one.kill, one.stop, one.top, one.pause):
        refused(f"{call.__name__} of what has ended", call)
    report("pruned", client.containers.prune({"label": "day=py"})["ContainersDeleted"] == [one.id])


def logs():
    one = client.containers.run("busybox", ["sh", "-c", "echo a; echo b; printf c"], detach=True)
    one.wait()
    report("logs", one.logs(), one.logs(tail=1), one.logs(tail=0), one.logs(until=1), one.logs(stdout=False))
    refused("no stream", one.logs, stdout=False, stderr=False)
    one.start()
    one.wait()
    report("of two runs", one.logs())
    unended = client.containers.run(
        "busybox", ["sh", "-c", "printf c; sleep 1; echo e >&2; sleep 1"], detach=True
    )
    report("followed", sorted(unended.logs(stream=True, follow=True)))
    check = {"test": "echo bad; false", "interval": 10**8, "retries": 2}
    sick = idle(healthcheck=check)
    until(lambda: sick.reload() or sick.health == "unhealthy")
    report("health", sick.status, of(sick.attrs["State"]["Health"]["Log"][-1], "ExitCode Output"))


def networks():
    pool = types.IPAMPool("10.79.0.0/16", "10.79.5.0/24", "10.79.5.254", {"a": "10.79.1.5"})
    own = client.networks.create("own", ipam=types.IPAMConfig(pool_configs=[pool]), labels={"day": "py"})
    report(
        "network", of(own.attrs, "Driver Scope IPAM Internal Attachable Ingress Labels Containers EnableIPv6")
    )
    refused("the same name", client.networks.create, "own")
    fails("one of docker's names", client.networks.create, "host")
    refused("one of docker's removed", api.remove_network, "bridge")
    report(
        "docker's",
        sorted(each.name for each in client.networks.list(filters={"type": "builtin", "scope": "local"})),
    )
    one = idle(name="member")
    own.connect(one, aliases=["other"], ipv4_address="10.79.0.9", driver_opt={"a": "b"})
    refused("connected twice", own.connect, one)
    ends = api.inspect_container("member")["NetworkSettings"]["Networks"]
    report(
        "ends", sorted(ends), of(ends["own"], "IPAddress IPPrefixLen Gateway IPAMConfig DriverOpts Aliases")
    )
    report(
        "members",
        [of(each, "Name IPv4Address") for each in api.inspect_network("own")["Containers"].values()],
    )
    refused("removed while in use", own.remove)
    own.disconnect(one)
    fails("disconnected twice", own.disconnect, one)
    report("pruned", client.networks.prune({"label": "day=py"}))


def volumes():
    data = client.volumes.create("data", labels={"day": "py"})
    report(
        "volume",
        of(data.attrs, "Name Driver Scope Labels Options"),
        client.volumes.create("data").attrs["Labels"],
    )
    Path("folder").mkdir()
    one = idle(volumes=["data:/data", f"{Path.cwd()}/folder:/in:ro"], name="holder")
    mounts = sorted(one.attrs["Mounts"], key=lambda each: each["Destination"])
    report("mounts", [of(each, "Type Name Destination Mode RW Propagation") for each in mounts])
    one.exec_run("touch /data/written")
    report(
        "of another", client.containers.run("busybox", "ls /data", volumes_from=["holder:ro"], remove=True)
    )
    refused("removed while in use", data.remove, force=True)
    report(
        "dangling", [each.name for each in client.volumes.list(filters={"dangling": True, "name": "data"})]
    )
    one.remove(force=True, v=True)
    report("pruned", client.volumes.prune({"label": "day=py", "all": True})["VolumesDeleted"])
    refused("removed twice", data.remove)
    refused("removed twice by force", data.remove, force=True)


def images():
    def build(text, **options):
        return client.images.build(fileobj=io.BytesIO(text.encode()), rm=True, forcerm=True, **options)

    text = "FROM busybox\nARG A\nENV B=$A\nRUN touch /made\n"
    made, _ = build(text, tag="py:1", buildargs={"A": "1"}, labels={"day": "py"})
    report("image", made.tags, made.labels, "B=1" in made.attrs["Config"]["Env"], made.history()[0]["Tags"])
    again, lines = build(text, buildargs={"A": "1"}, labels={"day": "py"})
    report("again", again.id == made.id, any("Using cache" in line.get("stream", "") for line in lines))
    try:
        build("FROM busybox\nRUN exit 4\n")
    except BuildError as error:
        report("failed", error.msg)
    held, _ = build("FROM busybox\nENV HELD=1\n", tag="held")
    holder = client.containers.run("held", IDLE, detach=True)
    report("removed by force", api.remove_image("held", force=True), client.images.get(held.id).tags)
    holder.restart(timeout=0)
    made.tag("py", "2")
    refused("a bad name", made.tag, "UPPER")
    refused("removed by id with two names", api.remove_image, made.id)
    report("untagged", api.remove_image("py:2"))
    saved = b"".join(made.save(named=True))
    api.remove_image("py:1")
    report("loaded", [(each.tags, each.id == made.id) for each in client.images.load(saved)])
    one = client.containers.create("py:1", "true")
    refused("removed while in use", api.remove_image, "py:1")
    kept = one.commit("py", "3", message="why", author="who", changes="USER 5", conf={"Cmd": ["echo"]})
    report("committed", of(kept.attrs, "Author Comment"), of(kept.attrs["Config"], "User Cmd"))
    report("its parent", kept.attrs["Parent"] == made.id)
    api.import_image_from_data(archive({"x": b"1"}), "py", "4", changes=['CMD ["x"]'])
    report("imported", api.inspect_image("py:4")["Config"]["Cmd"])
    report("listed", sorted(tag for each in client.images.list("py") for tag in each.tags))
    one.remove()
    for tag in "431":
        api.remove_image(f"py:{tag}")


def corners():
    """Edge cases, mostly objects that must remain when another is removed."""
    output = client.containers.run("busybox", "sh -c 'sleep 0.3; seq 50000'", remove=True)
    report("lines that are read after the removal", output.count(b"\n"))
    report("a bind without a source", client.containers.run("busybox", "ls -d /d", volumes=["/d"]))
    store = client.containers.get(api.create_container("busybox", "true", name="store", volumes=["/d"]))
    fill = client.containers.run("busybox", "sh -c 'echo kept >/d/f'", volumes_from=["store"], detach=True)
    fill.wait()
    fill.remove(v=True)
    name = store.attrs["Mounts"][0]["Name"]
    api.prune_volumes()
    report(
        "data of a container that never ran",
        client.containers.run("busybox", "cat /d/f", volumes_from=["store"]),
    )
    for wanted in ({"dangling": True}, {"dangling": False}, {"driver": "local"}, {"name": f"^{name}$"}):
        report(
            f"its volume by {next(iter(wanted))}",
            name in [each.name for each in client.volumes.list(filters=wanted)],
        )
    refused("a container removed as a service", api.remove_service, "store")
    secret = client.secrets.create(name="password", data=b"x")
    report("secrets by name", [len(api.secrets(filters={"name": part})) for part in ("pass", "word")])
    secret.remove()

    check = {"test": ["CMD", "true"], "interval": 7 * 10**9, "retries": 2}
    options = {"environment": ["A=1"], "labels": {"a": "b"}, "stop_signal": "SIGINT", "healthcheck": check}
    full = api.create_container("busybox", IDLE, ports=[81], volumes=["/v"], **options)["Id"]
    api.start(full)
    report("size", "SizeRw" in api.get(api._url(f"/containers/{full}/json?size=1")).json())
    twice = api.exec_create(full, "true")
    api.exec_start(twice)
    refused("exec started again", api.exec_start, twice)
    made = api.commit(full, conf={"Env": ["B=2"], "Labels": {"c": "d"}, "ExposedPorts": {"9/tcp": {}}})["Id"]
    config = api.inspect_image(made[7:15])["Config"]
    report("committed", of(config, "ExposedPorts Volumes StopSignal Healthcheck"))
    report("merged", {"A=1", "B=2"} <= {*config["Env"]}, {"a", "c"} <= {*config["Labels"]})
    api.prune_builds()
    refused("an image without a name after the builder's prune", api.inspect_image, made)
    api.tag(made, "several", "1")
    api.tag(made, "several:old", "2")
    with tarfile.open(fileobj=io.BytesIO(b"".join(api.get_image("several")))) as saved:
        tags = [tag for each in json.load(saved.extractfile("manifest.json")) for tag in each["RepoTags"]]
    report("a repository saved", sorted(tag.rpartition("/")[2] for tag in tags))
    api.remove_image(made, force=True)


def services():
    secret = client.secrets.create(name="word", data="magic", labels={"day": "py"})
    config = client.configs.create(name="text", data="{{.Service.Name}}", templating={"name": "golang"})
    report("specs", api.inspect_secret("word")["Spec"], api.inspect_config("text")["Spec"])
    refused("the same name", client.secrets.create, name="word", data="x")
    one = client.services.create(
        "busybox",
        ["sh", "-c", "echo $(cat /run/secrets/word /text); exec sleep 600"],
        name="py",
        secrets=[types.SecretReference(secret.id, "word")],
        configs=[types.ConfigReference(config.id, "text")],
        hosts={"db": "127.0.0.9"},
        resources=types.Resources(mem_limit=64 << 20),
        update_config=types.UpdateConfig(2, order="start-first"),
        restart_policy=types.RestartPolicy("any", delay=5),
        preferences=[("spread", "node.labels.rack")],
        stop_grace_period=1,
    )
    spec = api.inspect_service("py")["Spec"]
    report("container", of(spec["TaskTemplate"].pop("ContainerSpec"), "Command Configs Hosts Image Secrets"))
    report("task", spec["TaskTemplate"])
    report("service", of(spec, "Labels Mode UpdateConfig RollbackConfig"))
    report(
        "defaults", of(api.inspect_service("py", insert_defaults=True)["Spec"], "UpdateConfig RollbackConfig")
    )
    report("log", until(lambda: b"".join(one.logs(stdout=True))))
    fails("a secret in use", secret.remove)
    refused("the same name", client.services.create, "busybox", name="py")
    fails("an old version", api.update_service, "py", 1, labels={"a": "b"}, fetch_current_spec=True)
    one.reload()
    fails("another name", one.update, name="other")
    fails("another mode", one.update, mode=types.ServiceMode("global"))
    one.scale(2)
    until(lambda: [each["Status"]["State"] for each in one.tasks()].count("running") == 2)
    report("status", api.services(filters={"name": "py"}, status=True)[0]["ServiceStatus"]["DesiredTasks"])
    report("slots", sorted({each["Slot"] for each in one.tasks()}))
    for each in (one, secret, config):
        each.remove()
    until(lambda: not api.containers(all=True, filters={"name": "py."}))
    (node,) = client.nodes.list()
    fails("the last manager demoted", node.update, {"Role": "worker", "Availability": "active"})
    fails("the last manager removed", node.remove, force=True)
    refused("a second swarm", client.swarm.init)


if __name__ == "__main__":
    for part in (one_offs, settings, a_life, logs, networks, volumes, images, corners, services):
        print(f"\n## {part.__name__}")
        part()
        for container in api.containers(all=True):
            api.remove_container(container, force=True, v=True)
