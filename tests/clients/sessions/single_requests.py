"""A session of raw HTTP requests, which checks the status codes and messages that client libraries rely on.

Needs DOCKER_HOST and the image `busybox` in the engine. Prints the responses.
"""

import gzip
import io
import json
import socket
import time

from docker_py import IDLE, api, archive, of, report, until

OTHER = '{"os":"linux","architecture":"s390x"}'


def request(method, path, /, body=None, *, version="1.51", data=None, **query):
    url = f"{api.base_url}/v{version}{path}"
    headers = {"X-Registry-Auth": "e30="}
    return api.request(method, url, json=body, data=data, params=query, headers=headers, timeout=120)


def check_message(words, response, *, status=True):
    """Print whether a response contains the text. Omit `status` where dockerd returns 500 for a client's mistake."""
    text = response.text
    if response.status_code >= 400 and text.startswith("{"):
        text = response.json()["message"]
    report(words, response.status_code if status else response.status_code >= 400, words in text)


def request_create(command=IDLE, name="", host=None, **config):
    body = {"Image": "busybox", "Cmd": command, "HostConfig": host or {}, **config}
    return request("POST", "/containers/create", body, name=name)


def create(*arguments, **options):
    return request_create(*arguments, **options).json()["Id"]


def started(*arguments, **options):
    api.start(id := create(*arguments, **options))
    return id


def output(script, **options):
    api.wait(id := started(["sh", "-c", script], **options))
    return api.logs(id)


def inspect(id, version="1.51"):
    return request("GET", f"/containers/{id}/json", version=version).json()


def soon(condition):
    """Return whether the condition holds within five seconds. Containers that are being removed linger for ten."""
    end = time.monotonic() + 5
    while not (found := condition()) and time.monotonic() < end:
        time.sleep(0.05)
    return found


def built(text, **options):
    lines = api.build(fileobj=io.BytesIO(text.encode()), rm=True, forcerm=True, decode=True, **options)
    return next(line["aux"]["ID"] for line in list(lines) if "aux" in line)


def mistakes():
    started(name="base")
    shared = {"NetworkMode": "container:base"}
    for words, host in (
        ("mount path must be absolute", {"Tmpfs": {"t": ""}}),
        ("destination can't be '/'", {"Tmpfs": {"//": ""}}),
        ("field Target must not be empty", {"Mounts": [{"Type": "volume"}]}),
        ("field Source must not be empty", {"Mounts": [{"Type": "bind", "Target": "/x"}]}),
        (
            "field Source must not be specified",
            {"Mounts": [{"Type": "tmpfs", "Source": "/a", "Target": "/x"}]},
        ),
        ("mount type unknown", {"Mounts": [{"Type": "x", "Target": "/x"}]}),
        ("Duplicate mount point: /x", {"Binds": ["/tmp:/x", "/etc:/x"]}),
        ("could not get container for nosuch", {"Links": ["nosuch"]}),
        ("No such container: nosuch", {"PidMode": "container:nosuch"}),
        ("invalid IPC mode: x", {"IpcMode": "x"}),
        ("invalid PID mode: container", {"PidMode": "container"}),
        ("invalid UTS mode: x", {"UTSMode": "x"}),
        ("invalid cgroup namespace mode: x", {"CgroupnsMode": "x"}),
        ("invalid isolation", {"Isolation": "hyperv"}),
        ("invalid Annotations", {"Annotations": {"": "a"}}),
        ('invalid CapAdd: unknown capability: "CAP_X"', {"CapAdd": ["x"]}),
        ("range of CPUs is from 0.01 to", {"NanoCpus": 10**13}),
        ("Invalid value 1-,x for cpuset cpus", {"CpusetCpus": "1-,x"}),
        ("invalid CPU shares (-1)", {"CpuShares": -1}),
        ("Minimum memory limit allowed is 6MB", {"Memory": -1}),
        ("invalid restart policy: unknown policy 'x'", {"RestartPolicy": {"Name": "x"}}),
        ("can only be used with 'on-failure'", {"RestartPolicy": {"Name": "always", "MaximumRetryCount": 2}}),
        ("count cannot be negative", {"RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": -2}}),
        ('invalid IP address in add-host: "b"', {"ExtraHosts": ["a:b"]}),
        ('invalid port specification: "99999"', {"PortBindings": {"80/tcp": [{"HostPort": "99999"}]}}),
        ("conflicting options: dns and the network mode", {**shared, "Dns": ["127.0.0.9"]}),
        ("conflicting options: port publishing", {**shared, "PublishAllPorts": True}),
        ("host type networking can't be used with links", {"NetworkMode": "host", "Links": ["base:b"]}),
    ):
        check_message(words, request_create(host=host))
    check_message("invalid mode: ro,rw", request_create(host={"Binds": ["/tmp:/x:ro,rw"]}), status=False)
    check_message(
        "conflicting options: hostname and the network mode", request_create(host=shared, Hostname="h")
    )
    check_message("invalid environment variable: =a", request_create(Env=["=a"]))
    check_message("invalid signal: x", request_create(StopSignal="x"))
    check_message("invalid reference format", request_create(Image="UPPER"))
    check_message("invalid signal: x", request("POST", "/containers/base/kill", signal="x"))
    check_message("invalid signal: x", request("POST", "/containers/base/stop", signal="x"), status=False)
    check_message("non-empty request body", request("POST", "/containers/base/start", {"Binds": ["/a:/b"]}))
    check_message("value out of range", request("POST", "/containers/base/resize", h=1 << 32, w=1))
    check_message("invalid syntax", request("POST", "/containers/base/resize"))
    check_message("invalid filter 'exited=x'", request("GET", "/containers/json", filters='{"exited":["x"]}'))
    check_message("cannot be after `until`", request("GET", "/events", since=10, until=5))
    api.pause("base")
    check_message("unpause the container before attach", request("POST", "/containers/base/attach", stdout=1))
    check_message("paused and must be unpaused first", request("DELETE", "/containers/base"))
    silent = create(host={"LogConfig": {"Type": "none"}})
    check_message(
        "does not support reading", request("GET", f"/containers/{silent}/logs", stdout=1), status=False
    )


def settings():
    report("no hurry", inspect(create(StopTimeout=-1))["Config"]["StopTimeout"])
    report("local logs", output("echo kept", host={"LogConfig": {"Type": "local"}}))
    own = {"MaskedPaths": ["/bin/yes"], "ReadonlyPaths": ["/www"]}
    script = "touch /www/f 2>&1; cut -d' ' -f2 /proc/mounts | grep -c '^/proc/.'"
    report("paths", output(script, host={"ReadonlyPaths": ["/www"], "MaskedPaths": ["/root"]}))
    report(
        "paths shown", of(inspect(create(host=own))["HostConfig"], "MaskedPaths ReadonlyPaths SecurityOpt")
    )
    host = inspect(create(host={"NetworkMode": "default"}))["HostConfig"]
    report("unsaid", {name: host[name] for name in ("NetworkMode", "CapAdd", "Links", "Dns", "VolumesFrom")})
    twice = started(["hostname"])
    for step in (api.wait, api.start, api.wait):
        step(twice)
    report(
        "called by its id",
        {*api.logs(twice).decode().split(), inspect(twice)["Config"]["Hostname"]} == {twice[:12]},
    )
    report("known for a container", output("ls /.dockerenv"))
    exposed = started(ExposedPorts={"81/tcp": {}})
    (listed,) = api.containers(filters={"id": exposed})
    report("exposed", listed["Ports"], inspect(exposed)["NetworkSettings"]["Ports"])
    report("found by it", len(api.containers(filters={"expose": "81"})))
    options = {"Type": "json-file", "Config": {"labels": "a", "env": "E"}}
    api.wait(detailed := started(["echo", "x"], host={"LogConfig": options}, Labels={"a": "b"}, Env=["E=1"]))
    report("details", request("GET", f"/containers/{detailed}/logs", stdout=1, details=1).content[8:])
    request("POST", f"/containers/{(lost := create(['nosuch']))}/start")
    report("why it did not start", "not found" in api.wait(lost).get("Error", {}).get("Message", ""))


def mounts():
    host = {
        "Binds": ["/tmp:/a:rw", "named:/b:ro"],
        "Mounts": [{"Type": "bind", "Source": "/tmp", "Target": "/c", "ReadOnly": True}],
        "Tmpfs": {"/d": ""},
    }
    found = inspect(create(host=host))
    report("modes", sorted((each["Destination"], each["Mode"]) for each in found["Mounts"]))
    found = inspect(holder := create(host={"Mounts": host["Mounts"]}, Volumes={"/e": {}}))
    report("no binds", found["HostConfig"]["Binds"])
    (name,) = (each["Name"] for each in found["Mounts"] if each["Type"] == "volume")
    report("a volume before the start", request("GET", f"/volumes/{name}").json().get("Labels"))
    api.remove_container(holder, v=True)
    report("removed with it", request("GET", f"/volumes/{name}").status_code)
    check_message("volume is in use", request("DELETE", "/volumes/named"))
    report("by an expression", [each["Name"] for each in api.volumes({"name": "^n(a|b)+m.d$"})["Volumes"]])


def limits():
    one = started(host={"Memory": 64 << 20, "PidsLimit": 30})
    report("swap", inspect(one)["HostConfig"]["MemorySwap"])
    check_message(
        "update the memoryswap at the same time",
        request("POST", f"/containers/{one}/update", {"Memory": 1 << 30}),
    )
    request("POST", f"/containers/{one}/update", {"Memory": 32 << 20, "PidsLimit": 0})
    report("changed", of(inspect(one)["HostConfig"], "Memory MemorySwap PidsLimit"))
    many = api.exec_create(one, ["sh", "-c", "for n in $(seq 40); do sleep 1 & done; wait; echo all"])
    report("without a limit", api.exec_start(many))
    always = {"RestartPolicy": {"Name": "always"}}
    check_message(
        "AutoRemove is enabled",
        request("POST", f"/containers/{create(host={'AutoRemove': True})}/update", always),
    )
    loop = started(["false"], host=always)
    until(lambda: inspect(loop)["RestartCount"] > 3)
    state = until(lambda: (now := inspect(loop)["State"])["Restarting"] and now)
    report("between two runs", state["Running"])
    report("killed then", request("POST", f"/containers/{loop}/kill").status_code)
    until(lambda: not inspect(loop)["State"]["Running"])
    report("for good", inspect(loop)["State"]["Status"])


def terminals():
    sized = started(["stty", "size"], host={"ConsoleSize": [57, 123]}, Tty=True)
    api.wait(sized)
    report("its size", api.logs(sized))
    one = started(Tty=True)
    api.resize(one, 33, 77)
    report(
        "with nobody attached",
        until(lambda: api.exec_start(api.exec_create(one, "stty -F /dev/console size")) == b"33 77\n"),
    )
    check_message("zz", request("POST", f"/containers/{one}/attach", stream=1, detachKeys="zz"))
    for version in ("1.41", "1.42"):
        report(
            version,
            request("GET", f"/containers/{create()}/logs", version=version, stdout=1).headers["Content-Type"],
        )
    reader = started(["cat"], OpenStdin=True)
    stream = api.attach_socket(reader, {"stdin": 1, "stdout": 1, "stream": 1})
    stream._sock.sendall(b"a line\n")
    report("echoed", until(lambda: api.logs(reader)))
    stream._sock.shutdown(socket.SHUT_WR)
    stream.read()
    report("let go at the end of its input", inspect(reader)["State"]["Status"])


def others():
    started(name="first")
    second = started(name="second", host={"Links": ["first:alias"]})
    report("links", inspect(second)["HostConfig"]["Links"])
    report(
        "linked as that says",
        output("echo $ALIAS_NAME | cut -d/ -f3", host={"Links": ["/first:/second/alias"]}),
    )
    shared = {"NetworkMode": "container:second"}
    report(
        "whose network", inspect(create(host=shared))["HostConfig"]["NetworkMode"] == f"container:{second}"
    )
    report("and whose name", output("hostname", host=shared).decode().strip() == second[:12])
    odd = {"image": "busybox", "hostconfig": {"binds": ["/tmp:/a"]}}
    report(
        "in lower case",
        inspect(request("POST", "/containers/create", odd).json()["Id"])["HostConfig"]["Binds"],
    )
    api.restart(second, timeout=0)
    api.kill(second)
    api.start(second)
    counts = api.info()["Containers"], len(api.df()["Containers"]), len(api.containers(all=True))
    report("counted", counts, api.info()["ContainersStopped"])
    api.stop(gone := started(name="passing", host={"AutoRemove": True}), timeout=0)
    report(
        "gone when it is stopped", soon(lambda: request("GET", f"/containers/{gone}/json").status_code == 404)
    )
    started(["true"], name="passing", host={"AutoRemove": True})
    report(
        "its name is free when it has ended", soon(lambda: request_create(name="passing").status_code == 201)
    )
    slow = started(
        Healthcheck={"Test": ["CMD", "sleep", "9"], "Interval": 10**8, "Timeout": 10**8, "Retries": 99}
    )
    report(
        "a check that takes too long", until(lambda: inspect(slow)["State"]["Health"]["Log"])[0]["ExitCode"]
    )


def events():
    stream = api.events(decode=True, filters={"type": "container", "label": "day=requests"})
    api.remove_container(started(Labels={"day": "requests"}), force=True)
    for event in stream:
        attributes = event["Actor"]["Attributes"]
        report(
            event["Action"],
            attributes.get("exitCode"),
            attributes.get("signal"),
            "execDuration" in attributes,
        )
        if event["Action"] == "destroy":
            break
    stream.close()


def networks():
    id = api.create_network("side")["Id"]
    ends = {"EndpointsConfig": {"side": {"Aliases": ["other"]}}}
    one = started(name="near", host={"NetworkMode": "side"}, NetworkingConfig=ends)
    for version in ("1.44", "1.45"):
        place = of(inspect(one, version)["NetworkSettings"]["Networks"]["side"], "Aliases DNSNames")
        report(version, json.loads(json.dumps(place).replace(one[:12], "ID")))
    report(
        "by its id", output(f"ping -c1 -W5 {one[:12]} >/dev/null && echo found", host={"NetworkMode": "side"})
    )
    report("by an expression", [each["Name"] for each in api.networks(names=["^s[a-i]+e$"])])
    report("with a slash", request("GET", "/networks/").status_code)
    hosts = started(host={"NetworkMode": "host"})
    report("on the host's", hosts in api.inspect_network("host")["Containers"])
    check_message(
        "sharing network namespace", request("POST", f"/networks/{id}/connect", {"Container": hosts})
    )
    check_message(
        "cannot connect container to host network",
        request("POST", "/networks/host/connect", {"Container": one}),
    )
    wrong = {"Container": started(), "EndpointConfig": {"IPAMConfig": {"IPv4Address": "x"}}}
    check_message("invalid IPv4 address: x", request("POST", "/networks/side/connect", wrong))
    check_message("predefined default network", request("POST", "/networks/create", {"Name": "default"}))
    check_message(
        'one instance of "host"', request("POST", "/networks/create", {"Name": "x", "Driver": "host"})
    )


def images():
    # Like BuildKit, pyswarm makes no image for each step, so the unnamed parent gets its own build.
    parent = built("FROM busybox\nENV DAY=requests\nRUN touch /one\n")
    text = f"FROM {parent}\nRUN touch /two\n"
    first = built(text, tag="steps")
    steps = [each["Id"] for each in api.history("steps")]
    report("steps have ids", steps[3] == api.inspect_image("busybox")["Id"], api.history("steps")[3]["Tags"])
    report("its parent", api.inspect_image(first)["Parent"] == api.images("steps")[0]["ParentId"] == steps[1])
    holder = create(Image="steps")
    check_message("conflict: unable to remove repository reference", request("DELETE", "/images/steps"))
    api.start(holder)
    check_message("image is being used by running container", request("DELETE", f"/images/{first}", force=1))
    api.remove_container(holder, force=True)
    api.tag("steps", "second")
    check_message("referenced in multiple repositories", request("DELETE", f"/images/{first}"))
    api.remove_image("second")
    api.remove_image("steps", noprune=True)
    report("parents stay", request("GET", f"/images/{steps[1]}/json").status_code)
    built(text, tag="steps")
    report("parents go", {"Deleted": steps[1]} in api.remove_image("steps"))
    built("FROM busybox\nLABEL day=requests\n", tag="unused")
    pruned = api.prune_images({"dangling": False, "label": "day=requests"})["ImagesDeleted"]
    report("pruned", [each for each in pruned if "Untagged" in each])
    check_message("invalid filter 'dangling", request("POST", "/images/prune", filters='{"dangling":["x"]}'))
    check_message("ambiguous tag", request("POST", "/images/busybox/tag", repo="sha256", tag="x"))
    check_message(
        "RUN is not a valid change command",
        request("POST", "/commit", container=create(), changes="RUN true"),
    )
    for words, files, query in (
        (
            "dockerfile parse error on line 2: unknown instruction: X",
            {"Dockerfile": b"FROM busybox\nX y"},
            {},
        ),
        ("cannot be empty", {"Dockerfile": b""}, {}),
        ('target stage "x" could not be found', {"Dockerfile": b"FROM busybox"}, {"target": "x"}),
        ("unknown operating system", {"Dockerfile": b"FROM busybox"}, {"platform": "x"}),
    ):
        check_message(words, request("POST", "/build", data=archive(files), **query))
    check_message(
        "Cannot locate specified Dockerfile",
        request("POST", "/build", data=archive({"a": b""})),
        status=False,
    )
    report("cancelled", request("POST", "/build/cancel", id="x").status_code)


def dockerfiles():
    text = 'FROM busybox AS a\nSHELL ["/bin/sh", "-ec"]\nFROM a\nEXPOSE 90-91 7-8/udp\nCMD one two\n'
    answer = request("POST", "/build", data=archive({"dockerfile": text.encode()}), t="ranged")
    report("steps", [line.split()[3] for line in _printed(answer) if line.startswith("Step ")])
    report("image", of(api.inspect_image("ranged")["Config"], "ExposedPorts Cmd"))
    saved = gzip.compress(b"".join(api.get_image("ranged")))
    api.remove_image("ranged")
    report(
        "compressed",
        [line for line in _printed(request("POST", "/images/load", data=saved)) if "Loaded" in line],
    )
    api.remove_image("ranged")


def _printed(answer):
    return [json.loads(line).get("stream", "") for line in answer.text.splitlines()]


def platforms():
    files, far = archive({"a": b"b"}), "127.0.0.1:1/far"
    request("POST", "/images/create", data=files, fromSrc="-", repo=far, platform="linux/arm/v7")
    report("imported", of(api.inspect_image(far), "Os Architecture Variant"))
    check_message(
        "unknown operating system", request("POST", "/images/create", data=files, fromSrc="-", platform="x")
    )
    check_message(
        "unknown operating system", request("POST", "/images/create", fromImage=far, tag="1", platform="x")
    )
    check_message(
        "does not match the specified platform",
        request("POST", f"/images/{far}/push", tag="latest", platform=OTHER),
    )
    saved = b"".join(api.get_image(far))
    api.remove_image(far)
    for platform in (OTHER, json.dumps({"os": "linux", "architecture": "arm", "variant": "v7"})):
        request("POST", "/images/load", data=saved, platform=platform)
        report("loaded", len(api.images(far)))
    api.remove_image(far)


def execs():
    one = started()
    for words, user in (
        ("unable to find user nosuch", "nosuch"),
        ("unable to find group nosuch", "7:nosuch"),
    ):
        check_message(words, request("POST", f"/containers/{one}/exec", {"Cmd": ["true"], "User": user}))
    missing = api.exec_create(one, "nosuch")["Id"]
    check_message("executable file not found", request("POST", f"/exec/{missing}/start", {"Detach": True}))
    report("not started", of(api.exec_inspect(missing), "Running ExitCode"))
    api.exec_start(api.exec_create(one, "true"))
    waiting, running = (api.exec_create(one, "sleep 600")["Id"] for _ in range(2))
    api.exec_start(running, detach=True)
    report("not ended", until(lambda: set(inspect(one)["ExecIDs"] or ()) == {waiting, running}))
    api.kill(one)
    until(lambda: not api.exec_inspect(running)["Running"])
    report("killed with its container", of(api.exec_inspect(running), "Running ExitCode"))


if __name__ == "__main__":
    for part in (
        mistakes,
        settings,
        mounts,
        limits,
        terminals,
        others,
        events,
        networks,
        images,
        dockerfiles,
        platforms,
        execs,
    ):
        print(f"\n## {part.__name__}")
        part()
        for container in api.containers(all=True):
            api.remove_container(container, force=True, v=True)
    api.remove_network("side")
    api.remove_volume("named")
