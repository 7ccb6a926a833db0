"""Checks that apply to a cluster of any size that runs the stack SITE. Each leaves the cluster as it found it."""

from tests import pinned
from tests.machines import registry
from tests.machines.cluster import Cluster, server_pid
from tests.machines.guest import Guest, until
from tests.machines.laptop import Laptop


def check_site(cluster: Cluster) -> None:
    cluster.wait_for_site()
    for node in cluster.nodes:
        assert until(lambda node=node: cluster.get(node), "the index page") == "built"


def check_pinned_python(node: Guest) -> None:
    """The agent runs on the Python that pyswarm brings."""
    python = node.run("readlink /proc/$(systemctl show -P MainPID pyswarm-agent)/exe")
    assert python.startswith("/usr/lib/pyswarm/versions/")
    assert node.run(f"{python} --version") == f"Python {pinned.version_of('python')}"


def check_confinement(node: Guest) -> None:
    """The container is in a systemd scope with the limits of its Compose file, under AppArmor and seccomp."""
    pid = server_pid(node)
    cgroup = node.run(f"cat /proc/{pid}/cgroup").removeprefix("0::")
    # crun uses a child of the scope's cgroup.
    assert cgroup.startswith("/pyswarm.slice/") and cgroup.endswith((".scope", ".scope/container"))
    limits = node.run(f"cd /sys/fs/cgroup{cgroup} && cat memory.max cpu.max pids.max")
    assert limits.splitlines() == [str(64 << 20), "50000 100000", "50"]
    assert node.run(f"cat /proc/{pid}/attr/apparmor/current").endswith("(enforce)")
    assert node.run(f"grep '^Seccomp:' /proc/{pid}/status").split() == ["Seccomp:", "2"]


def check_builds_ignore_host_profiles(cluster: Cluster) -> None:
    """A host profile for a program's path does not attach in an administrator's build, nor in an operator's."""
    node = cluster.manager
    dockerfile = f"""\
FROM {registry.BASE_IMAGE}
RUN mkdir /probe && cp /bin/busybox /probe/tee && echo written | /probe/tee /file && test -s /file \\
    && grep '^pyswarm-default (enforce)' /proc/self/attr/apparmor/current
"""
    profile = "profile probe /probe/tee flags=(attach_disconnected) {\n  /** mr,\n}\n"
    node.write("/root/probe", {"Dockerfile": dockerfile, "profile": profile})
    node.run("apparmor_parser --skip-cache --replace probe/profile")
    cluster.pyswarm("build -t probe-admin probe")
    cluster.pyswarm("image rm probe-admin")
    cluster.pyswarm("user create prober --role operator=probe")
    cluster.pyswarm("context export prober prober.pyswarmcontext --user prober")
    as_operator = "PYSWARM_CONFIG=/root/prober pyswarm"
    node.run(f"{as_operator} context import prober prober.pyswarmcontext")
    node.run(f"{as_operator} --context prober build -t probe-operator probe")
    cluster.pyswarm("image rm probe-operator")
    cluster.pyswarm("user rm prober")
    node.run("apparmor_parser --remove probe/profile && rm -rf probe prober prober.*")


def check_oom_kill_is_reported(cluster: Cluster) -> None:
    cluster.pyswarm(
        "service create --detach --name greedy --mode global --restart-condition none --limit-memory 32m "
        f"{registry.BASE_IMAGE} dd if=/dev/zero of=/dev/null bs=100M count=1"
    )

    def errors() -> list[str] | None:
        rows = cluster.pyswarm(
            "service ps --no-trunc --format '{{.CurrentState}}: {{.Error}}' greedy"
        ).splitlines()
        failed = [row for row in rows if row.startswith(("Failed", "Rejected"))]
        return failed if len(failed) >= len(cluster.nodes) else None

    reported = until(errors, "a task has failed on every node")
    cluster.pyswarm("service rm greedy")
    assert all("OOM killed" in error for error in reported), reported


def check_killed_workers_are_reported(cluster: Cluster) -> None:
    loop = "while sleep 1; do dd if=/dev/zero of=/dev/null bs=100M count=1; done"
    cluster.pyswarm(
        f"service create --detach --name pool --limit-memory 32m {registry.BASE_IMAGE} sh -c '{loop}'"
    )
    until(lambda: "in pool.1 that ran out of memory" in cluster.pyswarm("status"), "status names the kills")
    states = cluster.pyswarm("service ps --format '{{.CurrentState}}' pool").splitlines()
    cluster.pyswarm("service rm pool")
    assert [state.split()[0] for state in states] == ["Running"]


def check_nftables_restart(cluster: Cluster, node: Guest) -> None:
    """The service flushes the whole ruleset when it starts, pyswarm's tables included."""
    node.run("systemctl restart nftables")
    cluster.wait_for_site()


def check_reboot(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.run(f"echo rebooted > /proc/{server_pid(node)}/root/www/data/note")
    for node in reversed(cluster.nodes):
        node.reboot()
    _check_recovered(cluster, "rebooted")


def check_planned_reboot(cluster: Cluster, laptop: Laptop) -> None:
    """`node reboot` restarts a single server's kernel, but only if pyswarm would start again."""
    node = cluster.manager
    first_boot = node.boot_id()
    node.run(f"echo planned > /proc/{server_pid(node)}/root/www/data/note; touch /run/reboot-required")
    laptop.pyswarm(f"context create server --host ssh://root@{node.address}")
    reboot = "--context server node reboot --yes --all"

    node.run("systemctl disable pyswarm-agent")
    assert "systemctl enable pyswarm-agent" in laptop.pyswarm(reboot, code=1)
    node.run("systemctl enable pyswarm-agent")

    until(lambda: "reboot" in laptop.pyswarm("--context server status"), "the node asks for a reboot")
    assert f"Rebooted {node.name}" in laptop.pyswarm(f"{reboot} --if-required")
    assert node.boot_id() != first_boot
    assert cluster.get(node, "data/note") == "planned"
    assert "No node asks for a reboot" in laptop.pyswarm(f"{reboot} --if-required")
    _check_recovered(cluster, "planned")


def check_power_cut(cluster: Cluster) -> None:
    for node in cluster.nodes:
        note = f"/proc/{server_pid(node)}/root/www/data/note"
        node.run(f"echo synced > {note} && sync {note}")
    for node in cluster.nodes:
        node.cut_power()
    for node in cluster.nodes:
        node.power_on()
    for node in cluster.nodes:
        node.wait_for_boot()
    _check_recovered(cluster, "synced")


def _check_recovered(cluster: Cluster, note: str) -> None:
    cluster.wait_for_site()
    cluster.wait_for_nodes()
    for node in cluster.nodes:
        assert node.run(f"cat /proc/{server_pid(node)}/root/www/data/note") == note
        assert node.run("systemctl --failed --no-legend") == ""


def check_purge(node: Guest) -> None:
    """Purging the package of a running node leaves only the data of its volumes."""
    node.run(f"echo kept > /proc/{server_pid(node)}/root/www/data/note")
    node.run("DEBIAN_FRONTEND=noninteractive apt purge -y pyswarm")
    leftovers = {
        "processes": "pgrep -af '[p]yswarm|^httpd -f -p 80 '",
        "mounts": "grep pyswarm /proc/mounts",
        "links": "ip -o link | grep -Ev ': (lo|eth0|docker0):|master docker0'",
        "nftables tables": "nft list tables | grep -Ev ' (filter|nat|raw|mangle)$'",
        "units": "find /etc/systemd /run/systemd/transient -name '*pyswarm*'",
        "files": "ls -d /usr/bin/pyswarm /usr/lib/pyswarm /run/pyswarm",
        "state": "find /var/lib/pyswarm -type f ! -path '*/volumes/*'",
    }
    found = {kind: node.run(f"{command} || true") for kind, command in leftovers.items()}
    assert {kind: text for kind, text in found.items() if text} == {}
    assert node.run("find /var/lib/pyswarm/agent/volumes -name note -exec cat {} +") == "kept"
