"""A stack whose one service has two volumes, both with a replica and a backup destination."""

from pathlib import Path

from pyswarm.objects import Volume
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster

COMPOSE_FILE = """
services:
  db:
    image: {image}
    stop_grace_period: 1s
    command: sleep 1000000
    volumes: [data:/data, wal:/wal]
    deploy: {{placement: {{constraints: [node.role==worker]}}}}
volumes:
  data: &protected
    x-pyswarm:
      copies: 2
      every: 10s
      backup: {{to: {repository}, secret: backups, every: 0s, keep: {{last: 2}}}}
      {more}
  wal: *protected
"""


class ProtectedStack:
    """Deploys the stack `app`, with the service `app_db` and the volumes `app_data` and `app_wal`."""

    def __init__(self, swarm: LabCluster, directory: Path, more_settings: str = "") -> None:
        self._swarm = swarm
        created = swarm.run_cli("secret", "create", "backups", "-", input="RESTIC_PASSWORD=secret\n")
        assert created.returncode == 0, created.stderr
        file = directory / "compose.yml"
        file.write_text(COMPOSE_FILE.format(image=WEB, repository=directory / "backups", more=more_settings))
        swarm.cli("stack", "deploy", "-c", str(file), "app")

    def write(self, text: str) -> None:
        """Write the text to the file `f` of both volumes."""
        self._swarm.cli("exec", "app_db.1", "sh", "-c", f"echo {text} | tee /data/f /wal/f")

    def check(self, node: str, text: str) -> None:
        """Wait until the service runs on the node, and check that both volumes hold the text."""
        until(lambda: self._swarm.on("app_db", node), f"the service runs on {node}")
        assert self._swarm.cli("exec", "app_db.1", "cat", "/data/f", "/wal/f").split() == [text, text]

    def wait_for_replicas(self, newer_than: float = 0.0) -> None:
        def replicated(name: str) -> bool:
            volume = self._swarm.ask(lambda client: client.get(Volume, name))
            return any(copy.at > newer_than for copy in volume.copies)

        until(lambda: replicated("app_data") and replicated("app_wal"), "both volumes have a replica")
