"""A container's settings in a Compose file reach the kernel and are visible to its process."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, busybox_context, until
from tests.e2e.container_fields import STACK
from tests.kernel import soft_limit

pytestmark = pytest.mark.e2e

DOCKERFILE = r"""
RUN echo 'root:x:0:0::/root:/bin/sh' >/etc/passwd && echo 'app:x:1234:1235::/home/app:/bin/sh' >>/etc/passwd
RUN printf 'appg:x:1235:\nextra:x:77:app\n' >/etc/group && mkdir /data && echo hi >/data/file
RUN chmod 1777 /tmp
ENV FROM_IMAGE=yes
WORKDIR /work/dir
USER app
VOLUME /data
STOPSIGNAL SIGUSR1
HEALTHCHECK --interval=200ms --retries=2 --start-period=5m CMD test -e /tmp/ok
ENTRYPOINT ["sh", "-c"]
CMD ["trap 'echo got USR1; exit 0' USR1; touch /tmp/ok; while :; do sleep 0.1; done"]
"""


@pytest.fixture(scope="module")
def stack(shared: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    directory: Path = tmp_path_factory.mktemp("fields")
    context = busybox_context(directory, DOCKERFILE)
    shared.build("fields", context)
    (directory / "compose.yml").write_text(STACK)
    (directory / "more.env").write_text("FROM_FILE=yes\n")
    shared.cli("stack", "deploy", "-q", "-c", str(directory / "compose.yml"), "--timeout", "60s", "f")
    yield shared
    shared.cli("stack", "rm", "f")


def inside(cluster: Cluster, service: str, script: str) -> str:
    return cluster.cli("exec", f"f_{service}", "sh", "-c", script).strip()


EXPECTED = {
    "id": "uid=12 gid=34 groups=29,34,99",
    "pwd": "/new/dir",
    "hostname -f": "myhost.example.test",
    'echo "$A $B"': "1 two words",
    "grep 'open files' /proc/1/limits | tr -s ' '": "Max open files 100 200 files",
    "ulimit -c": "0",
    "cat /proc/sys/net/core/somaxconn": "321",
    "df -k /dev/shm | tail -1 | tr -s ' ' | cut -d' ' -f2": "8192",
    "touch /x 2>/dev/null || touch /t1/x && stat -c %a /t1": "1777",
    "grep ' /t1 ' /proc/mounts | grep -o size=1024k": "size=1024k",
    "cp /bin/busybox /t2 && /t2/busybox stat -c '%a %u:%g' /t2": "700 12:34",
    "tr '\\0' ' ' </proc/1/cmdline | cut -d' ' -f1": "/sbin/docker-init",
    "grep -w db /etc/hosts": "10.1.2.3\tdb",
    "cat /etc/resolv.conf": "nameserver 127.0.0.11\nsearch corp.test\noptions ndots:3",
    "grep -E 'CapBnd|NoNewPrivs' /proc/self/status": "CapBnd:\t00000000a00435fa\nNoNewPrivs:\t1",
    "stat -c '%t:%T' /dev/myfull; cat /proc/1/oom_score_adj": "1:7\n123",
}


EXPECTED_IN_MORE = {
    "echo $FROM_FILE": "yes",
    "tr '\\0' ' ' </proc/1/cmdline": "sleep 1000",
    "readlink /proc/1/fd/0 | cut -d: -f1": "pipe",
    "grep Cpus_allowed_list /proc/self/status": "Cpus_allowed_list:\t0",
    "cat /sys/class/net/eth0/address": "02:00:00:00:00:06",
    "cat /sys/class/net/lan0/address": "02:00:00:00:00:07",
    "ip -4 -o addr show lan0 | tr -s ' ' | cut -d' ' -f4 | xargs": "10.99.7.7/24 169.254.7.7/16",
    "ping -c1 -W3 friend | head -1 | cut -d' ' -f2": "friend",
    "stat -c '%a %u:%g' /etc/c; cat /etc/c": "440 5:6\nopen",
    "stat -c '%a %u:%g' /run/secrets/other; cat /run/secrets/other": "400 7:8\nhidden",
    "touch /v/x 2>&1 | grep -o Read-only; touch /anonymous/x && echo written": "Read-only\nwritten",
    "cat /b; (echo x >>/b) 2>&1 | grep -o Read-only": "FROM_FILE=yes\nRead-only",
    "cat /dev/shm/started": "9",
    "mknod /zero c 1 5 && head -c1 /zero | wc -c": "1",
}


@pytest.mark.parametrize(("service", "seen"), [("all", EXPECTED), ("more", EXPECTED_IN_MORE)])
def test_what_the_container_sees(stack: Cluster, service: str, seen: dict[str, str]) -> None:
    parts = inside(stack, service, "; echo @@; ".join(seen)).split("@@")
    assert dict(zip(seen, map(str.strip, parts), strict=True)) == seen


CGROUP_V2_FILES = {
    "pids.max": "pids.max",
    "memory.limit_in_bytes": "memory.max",
    "memory.soft_limit_in_bytes": "memory.low",
    "cpu.cfs_quota_us": "cpu.max",
}
"""The cgroup v2 file name for each cgroup v1 file name."""


def limits(stack: Cluster, service: str, wanted: dict[str, int]) -> dict[str, int]:
    """Return the `wanted` cgroup limits of the service's container. Limits that cgroup v2 expresses in other units are
    not compared."""
    (task,) = stack.running(f"f_{service}")
    groups = Path(f"/proc/{stack.containers()[task.id]}/cgroup").read_text().splitlines()
    found: dict[str, int] = {}
    for file in wanted:
        controller = file.partition(".")[0]
        for line in groups:
            _, names, path = line.split(":", 2)
            if controller in names.split(","):
                found[file] = int(Path(f"/sys/fs/cgroup/{controller}{path}/{file}").read_text())
        if file not in found and file in CGROUP_V2_FILES:
            path = next(line.split("::", 1)[1] for line in groups if line.startswith("0::"))
            found[file] = int(Path(f"/sys/fs/cgroup{path}/{CGROUP_V2_FILES[file]}").read_text().split()[0])
    return found


def test_limits_reach_the_kernel(stack: Cluster) -> None:
    of_all = {"pids.max": 50, "memory.limit_in_bytes": 64 << 20, "cpu.cfs_quota_us": 50_000}
    assert limits(stack, "all", of_all) == of_all
    of_more = {
        "memory.limit_in_bytes": 96 << 20,
        "memory.soft_limit_in_bytes": soft_limit(32 << 20),
        "memory.memsw.limit_in_bytes": 128 << 20,
        "memory.swappiness": 7,
        "cpu.shares": 512,
        "cpu.cfs_quota_us": 20_000,
        "cpu.cfs_period_us": 50_000,
    }
    found = limits(stack, "more", of_more)
    assert found == {file: of_more[file] for file in found}
    assert len(found) >= 3


def test_privileges(stack: Cluster) -> None:
    assert inside(stack, "privileged", "mkdir /m; mount -t tmpfs x /m && echo mounted") == "mounted"
    assert inside(stack, "privileged", "grep Seccomp: /proc/self/status") == "Seccomp:\t0"
    assert inside(stack, "plain", "grep Seccomp: /proc/self/status; readlink /proc/1/fd/1") == (
        "Seccomp:\t0\n/dev/pts/0"
    )


def test_the_images_settings_take_effect(stack: Cluster) -> None:
    assert inside(stack, "image", "id; pwd; echo $FROM_IMAGE $HOME; cat /data/file") == (
        "uid=1234(app) gid=1235(appg) groups=77(extra),1235(appg)\n/work/dir\nyes /home/app\nhi"
    )
    shown = stack.cli("ps", "--filter", "health=healthy", "--format", "{{.Names}} {{.Command}}")
    assert shown.startswith("f_image.1.") and shown.endswith("\"sh -c 'trap 'echo g…\"\n")
    (old,) = stack.running("f_image")
    stack.cli("service", "update", "--force", "-d", "f_image")
    log = until(lambda: stack.cli("logs", "--raw", old.id), "the container logs its stop signal")
    assert log == "got USR1\n"


def test_a_container_shares_the_namespaces_of_another(stack: Cluster) -> None:
    """As with `docker run --pid container:x`, it sees the other container's processes, shared memory and host name."""
    assert "sleep 4321" in stack.cli("exec", "f_guest.1", "ps")
    assert stack.cli("exec", "f_guest.1", "hostname").strip() == "donor"
    stack.cli("exec", "f_guest.1", "sh", "-c", "echo hi >/dev/shm/word")
    assert stack.cli("exec", "f_donor.1", "cat", "/dev/shm/word").strip() == "hi"
    assert "1024" in stack.cli("exec", "f_donor.1", "df", "-k", "/dev/shm")
