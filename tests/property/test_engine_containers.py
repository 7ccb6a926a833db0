"""Most fields of a container's Config, HostConfig and endpoints in `POST /containers/create` are either returned by
`inspect`, or refused with an error that names them."""

from pathlib import Path
from typing import Any

from hypothesis import HealthCheck, Phase, find, given, settings
from hypothesis import strategies as st
from hypothesis.errors import NoSuchExample

from engine_api.containers import extra_fields, host_config, view
from engine_api.containers.view import Container
from pyswarm.errors import Invalid
from pyswarm.objects import Service
from pyswarm.rules.validate import invalid_service_fields
from pyswarm.specs import ServiceSpec
from tests.unit.docker_forms import FORMS

WORD = st.text("abcxyz019-", min_size=1, max_size=8).map(lambda text: f"w{text}")
WORDS = st.lists(WORD, min_size=1, max_size=3, unique=True)
PAIRS = st.dictionaries(WORD, WORD, min_size=1, max_size=3)
YES = st.just(True)
COUNT = st.integers(1, 1 << 40)
PATH = WORD.map(lambda word: f"/{word}")
PORT = st.builds("{}/{}".format, st.integers(1, 65535), st.sampled_from(("tcp", "udp", "sctp")))
RATES = st.lists(st.fixed_dictionaries({"Path": PATH, "Rate": COUNT}), min_size=1, max_size=2)

CONFIG = {
    "Hostname": WORD,
    "Domainname": WORD,
    "User": WORD,
    "AttachStdin": YES,
    "ExposedPorts": st.dictionaries(PORT, st.just({}), min_size=1, max_size=3),
    "Tty": YES,
    "OpenStdin": YES,
    "StdinOnce": YES,
    "Env": st.lists(WORD, min_size=1, max_size=3, unique=True).map(lambda names: [f"{n}=1" for n in names]),
    "Cmd": WORDS,
    "Healthcheck": st.fixed_dictionaries(
        {"Test": st.just(["CMD", "true"]), "Interval": st.just(10**9), "Retries": st.integers(1, 9)}
    ),
    "Volumes": st.dictionaries(PATH, st.just({}), min_size=1, max_size=3),
    "WorkingDir": PATH,
    "Entrypoint": WORDS,
    "MacAddress": st.just("02:42:ac:11:00:0a"),
    "Labels": PAIRS,
    "StopSignal": st.just("SIGINT"),
    "StopTimeout": st.integers(0, 99),
    "Shell": WORDS,
}
HOST = {
    "CpuShares": COUNT,
    "Memory": COUNT,
    "CgroupParent": PATH,
    "BlkioWeight": st.integers(10, 1000),
    "BlkioWeightDevice": st.lists(
        st.fixed_dictionaries({"Path": PATH, "Weight": st.integers(10, 1000)}), min_size=1, max_size=2
    ),
    "BlkioDeviceReadBps": RATES,
    "BlkioDeviceWriteBps": RATES,
    "BlkioDeviceReadIOps": RATES,
    "BlkioDeviceWriteIOps": RATES,
    "CpuPeriod": COUNT,
    "CpuQuota": COUNT,
    "CpuRealtimePeriod": COUNT,
    "CpuRealtimeRuntime": COUNT,
    "CpusetCpus": st.just("0-1"),
    "CpusetMems": st.just("0"),
    "Devices": st.lists(
        st.fixed_dictionaries(
            {"PathOnHost": PATH, "PathInContainer": PATH, "CgroupPermissions": st.just("rw")}
        ),
        min_size=1,
        max_size=2,
    ),
    "DeviceCgroupRules": st.just(["c 13:* rwm"]),
    "DeviceRequests": st.just(
        [{"Driver": "", "Count": -1, "DeviceIDs": None, "Capabilities": [["gpu"]], "Options": {}}]
    ),
    "KernelMemoryTCP": COUNT,
    "MemoryReservation": COUNT,
    "MemorySwap": st.just(-1),
    "MemorySwappiness": st.integers(0, 100),
    "NanoCpus": COUNT,
    "OomKillDisable": YES,
    "Init": st.booleans(),
    "PidsLimit": st.integers(-1, 1000),
    "Ulimits": st.just([{"Name": "nofile", "Soft": 1024, "Hard": 2048}]),
    "Binds": st.just(["/etc:/host:ro", "data:/data", "more:/more:ro,nocopy"]),
    "ContainerIDFile": PATH,
    "LogConfig": st.fixed_dictionaries({"Type": st.just("json-file"), "Config": PAIRS}),
    "NetworkMode": st.sampled_from(("default", "bridge", "host", "none")),
    "PortBindings": st.dictionaries(
        PORT, st.just([{"HostIp": "127.0.0.1", "HostPort": "8080"}]), min_size=1, max_size=2
    ),
    "RestartPolicy": st.sampled_from(
        (
            {"Name": "no", "MaximumRetryCount": 0},
            {"Name": "always", "MaximumRetryCount": 0},
            {"Name": "unless-stopped", "MaximumRetryCount": 0},
            {"Name": "on-failure", "MaximumRetryCount": 3},
        )
    ),
    "VolumeDriver": st.sampled_from(("local", "nosuch")),
    "VolumesFrom": WORDS,
    "Mounts": st.just(
        [{"Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": {"NoCopy": True, "Subpath": "x"}}]
    ),
    "ConsoleSize": st.just([24, 80]),
    "Annotations": PAIRS,
    "CapAdd": st.just(["NET_ADMIN"]),
    "CapDrop": st.just(["ALL"]),
    "CgroupnsMode": st.sampled_from(("private", "host")),
    "Dns": st.just(["9.9.9.9"]),
    "DnsOptions": WORDS,
    "DnsSearch": WORDS,
    "ExtraHosts": st.just(["db:10.0.0.1"]),
    "GroupAdd": WORDS,
    "IpcMode": st.sampled_from(("private", "shareable", "host")),
    "Links": st.just(["db:database"]),
    "OomScoreAdj": st.integers(-1000, 1000),
    "PidMode": st.just("host"),
    "Privileged": YES,
    "PublishAllPorts": YES,
    "ReadonlyRootfs": YES,
    "SecurityOpt": st.just(["no-new-privileges", "seccomp=unconfined"]),
    "StorageOpt": PAIRS,
    "Tmpfs": st.just({"/t": "exec,uid=1000,mode=700"}),
    "UTSMode": st.just("host"),
    "UsernsMode": st.just("host"),
    "ShmSize": COUNT,
    "Sysctls": PAIRS,
    "Runtime": st.just("crun"),
    "Isolation": st.just("default"),
    "MaskedPaths": st.sampled_from(([], ["/proc/kcore", "/sys/firmware"], ["/mine"])),
    "ReadonlyPaths": st.sampled_from(([], ["/proc/sys"], ["/mine"])),
}
ENDPOINT = {
    "IPAMConfig": st.sampled_from(
        [{"IPv4Address": "10.0.0.9"}, {"IPv4Address": "10.0.0.9", "LinkLocalIPs": ["169.254.7.7"]}]
    ),
    "Links": st.just(["db:database"]),
    "MacAddress": st.just("02:42:ac:11:00:0a"),
    "Aliases": WORDS,
    "DriverOpts": PAIRS,
    "GwPriority": st.integers(1, 9),
}


def _inspected(body: dict[str, Any]) -> dict[str, Any]:
    """Create and inspect a container as the API does, but without a cluster."""
    spec = host_config.service_spec("c", body, "n1", {})
    container = Container(task=None, service=Service(id="c", spec=spec))
    return extra_fields.merge_into(
        shown := view.inspect(container, {}, {}), extra_fields.unrepresented(body, shown)
    )


@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    config=st.fixed_dictionaries({}, optional=CONFIG),
    host=st.fixed_dictionaries({}, optional=HOST),
    endpoint=st.fixed_dictionaries({}, optional=ENDPOINT),
)
def test_created_fields_are_returned_by_inspect(
    config: dict[str, Any], host: dict[str, Any], endpoint: dict[str, Any]
) -> None:
    networks = {"EndpointsConfig": {"front": endpoint}}
    try:
        shown = _inspected({"Image": "web", **config, "HostConfig": host, "NetworkingConfig": networks})
    except Invalid as error:
        refused = [name for name, value in host.items() if value in ("nosuch", ["/mine"])]
        assert any(name in str(error) or "nosuch" in str(error) for name in refused)
        return
    for name, value in config.items():
        found = shown["Config"][name]
        held = {key: found[key] for key in value} if isinstance(value, dict) else found
        assert held == value, name
    for name, value in host.items():
        # As with dockerd, `default` is shown as the name of the network that it resolved to.
        assert shown["HostConfig"][name] == (
            "front" if (name, value) == ("NetworkMode", "default") else value
        ), name
    if host.get("NetworkMode") not in ("host", "none"):
        place = shown["NetworkSettings"]["Networks"]["front"]
        assert {name: place[name] for name in endpoint} == endpoint


# ------------------------------------------------------------------------------ the documented effect of each field

PAGE = Path(__file__).parents[2] / "docs/reference/docker-compatibility.md"
BY_FORM = {"s": st.just("x"), "i": st.just(7), "b": YES, "[s]": WORDS}
SPECIAL = {
    **dict.fromkeys(("Memory", "MemoryReservation", "NanoCpus"), st.just(1 << 30)),
    "LogConfig": st.just({"Type": "local"}),
    "VolumeDriver": st.just("local"),
}
"""Values that are accepted by themselves."""
ELSEWHERE = ("ExposedPorts",)
"""Fields that take effect only together with another field."""


def _outcome(name: str, form: str, *, host: bool) -> str:
    """Return whether any value of the field changes the task that the container's node receives."""
    values = {name: BY_FORM.get(form), **(HOST if host else CONFIG), **SPECIAL}[name]

    def spec(fields: dict[str, Any]) -> ServiceSpec:
        body = {"Image": "web", **({"HostConfig": fields} if host else fields)}
        return host_config.service_spec("c", body, "n1", {"ExposedPorts": {"80/tcp": {}}})

    try:
        value = find(
            values,
            lambda value: spec({name: value}) != spec({}),
            settings=settings(max_examples=20, derandomize=True, phases=[Phase.generate]),
        )
    except NoSuchExample:
        return "take effect" if name in ELSEWHERE else "are only shown by `inspect`"
    return "are refused" if invalid_service_fields(spec({name: value})) else "take effect"


def test_the_documentation_says_which_fields_take_effect() -> None:
    names: dict[str, list[str]] = {}
    for struct in ("ContainerConfig", "HostConfig"):
        for name, (form, _) in FORMS[struct].items():
            names.setdefault(_outcome(name, form, host=struct == "HostConfig"), []).append(name)
    listing = "\n".join(
        f"- **Fields that {outcome}:** {', '.join(sorted(names[outcome]))}"
        for outcome in sorted(names, reverse=True)
    )
    assert listing in PAGE.read_text(), f"write into {PAGE.name}:\n{listing}"
