"""A pyswarm cluster on guests, driven by the commands that the documentation gives to users."""

from dataclasses import dataclass

from tests.machines import registry
from tests.machines.guest import Guest, until

PORT = 8080
SITE = {
    "Dockerfile": f"""\
FROM {registry.BASE_IMAGE}
RUN mkdir /www && echo built > /www/index.html
CMD ["sh", "-c", "echo $NODE > /www/node; exec httpd -f -p 80 -h /www"]
""",
    "compose.yml": f"""\
services:
  web:
    build: .
    image: site-web
    init: true
    environment: {{NODE: "{{{{.Node.Hostname}}}}"}}
    ports: ["{PORT}:80"]
    volumes: [data:/www/data]
    mem_limit: 64m
    cpus: 0.5
    pids_limit: 50
    deploy: {{mode: global}}
volumes:
  data:
""",
}
"""A stack with one web server per node. /node is the node's name, and /data is a volume."""


def install_package(guest: Guest) -> None:
    guest.run("DEBIAN_FRONTEND=noninteractive apt install -y ./pyswarm_*.deb")


@dataclass(frozen=True)
class Cluster:
    manager: Guest
    workers: tuple[Guest, ...] = ()

    @property
    def nodes(self) -> tuple[Guest, ...]:
        return (self.manager, *self.workers)

    def pyswarm(self, arguments: str) -> str:
        return self.manager.run(f"pyswarm {arguments}")

    def form(self) -> None:
        plain_http = f"--insecure-registry {registry.ADDRESS}"
        self.pyswarm(f"init {plain_http}")
        for worker in self.workers:
            token = self.pyswarm("join-token -q worker")
            worker.run(f"pyswarm join {plain_http} --token {token} {self.manager.address}:2377")

    def deploy(self, stack: str, files: dict[str, str]) -> None:
        self.manager.write(f"/root/{stack}", files)
        self.manager.run(f"cd {stack} && pyswarm stack deploy -c compose.yml {stack}")

    def get(self, node: Guest, path: str = "") -> str:
        """Request a path of SITE at the node's published port, as a client on the LAN."""
        return node.lan.get(f"http://{node.address}:{PORT}/{path}")

    def wait_for_site(self) -> None:
        """Wait until the published port of every node reaches the web server of every node."""
        for entry in self.nodes:
            for server in self.nodes:
                until(
                    lambda entry=entry, server=server: self.get(entry, "node") == server.name,
                    f"{entry.name}'s published port reaches the task on {server.name}",
                )

    def wait_for_nodes(self) -> None:
        until(
            lambda: self.pyswarm("node ls --format '{{.Status}}'").split() == ["Ready"] * len(self.nodes),
            "all nodes are Ready",
        )


def server_pid(guest: Guest, port: int = 80) -> str:
    """Return the process id, on the guest, of the only web server that listens on this port in its container."""
    (pid,) = guest.run(f"pgrep -f '^httpd -f -p {port} '").split()
    return pid
