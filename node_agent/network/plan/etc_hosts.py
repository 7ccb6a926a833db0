"""Builds a container's hostname and /etc/hosts, including `extra_hosts` entries such as
`host.docker.internal:host-gateway`."""

from node_agent.network.plan.interfaces import TaskPlan
from pyswarm.objects import Task
from pyswarm.specs import ContainerSpec


def hostname(task: Task) -> str:
    """Return the container's hostname: the spec's, or the default."""
    return task.spec.container.hostname or task.default_hostname


def hosts_file(task: Task, plan: TaskPlan, host_address: str) -> str:
    """Return /etc/hosts in Docker's format: loopback, extra hosts, then the container's own addresses."""
    spec = task.spec.container
    lines = ["127.0.0.1\tlocalhost"]
    lines += ["::1\tlocalhost ip6-localhost ip6-loopback", "fe00::\tip6-localnet", "ff00::\tip6-mcastprefix"]
    lines += ["ff02::1\tip6-allnodes", "ff02::2\tip6-allrouters"]
    lines += extra_hosts(spec, host_address)
    name = hostname(task)
    names = f"{name}.{spec.domainname} {name}" if spec.domainname else name
    task_addresses = [cidr.partition("/")[0] for interface in plan.interfaces for cidr in interface.addresses]
    lines += [f"{address}\t{names}" for address in task_addresses]
    if not task_addresses:
        lines.append(f"127.0.1.1\t{names}")
    return "\n".join(lines) + "\n"


def extra_hosts(spec: ContainerSpec, host_address: str) -> list[str]:
    """Return the lines for the spec's extra hosts. `host-gateway` becomes the address at which the container reaches
    the host."""
    lines: list[str] = []
    for entry in spec.hosts:
        address, _, names = entry.partition(" ")
        lines.append(f"{host_address if address == 'host-gateway' else address}\t{' '.join(names.split())}")
    return lines
