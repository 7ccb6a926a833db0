"""Makes the inputs of `everyday.py` from a seed: Compose projects, log lines and files."""

import random
import re
import string
import zlib
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import yaml

IMAGE = "scenario"
WITH_DOMAIN, WITH_VOLUME = ("web", "api"), ("files", "queue")
SERVICES = (*WITH_DOMAIN, *WITH_VOLUME)
LINE_BYTES = 100
PATTERN = "order [0-9]+ (failed|refused)"
LINES_PER_MATCH = 20_000


@dataclass(frozen=True, slots=True)
class Size:
    """How much a cluster holds. The usual size has a `factor` of 1."""

    factor: float

    @property
    def stacks(self) -> int:
        return max(2, round(5 * self.factor))

    @property
    def revisions(self) -> int:
        return min(100, round(20 * self.factor))

    @property
    def lines_per_log(self) -> int:
        return round(20e6 * self.factor / LINE_BYTES / len(SERVICES))

    @property
    def events(self) -> int:
        return round(1000 * self.factor)

    @property
    def files(self) -> int:
        return round(200 * self.factor)


def word(rng: random.Random) -> str:
    return "".join(rng.choices(string.ascii_lowercase, k=8))


@dataclass(slots=True)
class Project:
    """A stack of four web servers. Two have a domain, and two have a volume with one small file."""

    name: str
    directory: Path
    version: str = "first"
    """A variable of `web`, so a change replaces its task."""
    label: str = "first"
    """A label of `web`, so a change only adds a revision."""

    def service(self, name: str) -> str:
        return f"{self.name}_{name}"

    @property
    def services(self) -> list[str]:
        return [self.service(name) for name in SERVICES]

    @property
    def volumes(self) -> list[str]:
        return [self.service(f"{name}-data") for name in WITH_VOLUME]

    @property
    def domains(self) -> list[str]:
        return [f"{name}.{self.name}.test" for name in WITH_DOMAIN]

    def write(self) -> Path:
        """Write the Compose file, and return its path."""
        deploy = {"update_config": {"monitor": "1s"}}
        server = {"image": IMAGE, "init": True, "command": "httpd -f", "deploy": deploy}
        services = {}
        for name, host in zip(WITH_DOMAIN, self.domains, strict=True):
            services[name] = server | {"x-pyswarm": {"domains": [{"host": host, "tls": "off"}]}}
        for name in WITH_VOLUME:
            script = f"echo {self.service(name)} > /data/owner; exec httpd -f"
            services[name] = server | {"command": ["sh", "-c", script], "volumes": [f"{name}-data:/data"]}
        services["web"] |= {
            "environment": {"VERSION": self.version},
            "deploy": deploy | {"labels": {"note": self.label}},
        }
        volumes = {f"{name}-data": {} for name in WITH_VOLUME}
        self.directory.mkdir(exist_ok=True)
        path = self.directory / "compose.yml"
        path.write_text(yaml.safe_dump({"name": self.name, "services": services, "volumes": volumes}))
        return path


def checksum(lines: Iterable[bytes]) -> int:
    """Return a sum of log lines that depends neither on their order nor on their prefixes."""
    return sum(zlib.crc32(line[1 - LINE_BYTES :]) for line in lines)


class Log:
    """Makes a service's log lines, and remembers enough of them to check an answer."""

    def __init__(self) -> None:
        self.count = self.checksum = 0
        self.matches: list[bytes] = []
        self.last: deque[bytes] = deque(maxlen=5000)

    def grow(self, total: int, rng: random.Random) -> bytes:
        """Return the text that brings the log to `total` lines."""
        outcomes = ["shipped"] * (total - self.count)
        for place in rng.sample(range(len(outcomes)), -(-len(outcomes) // LINES_PER_MATCH)):
            outcomes[place] = rng.choice(("failed", "refused"))
        lines = [
            f"INFO order {number} {outcome} for customer {rng.getrandbits(320):080x}".encode()[
                : LINE_BYTES - 1
            ]
            for number, outcome in enumerate(outcomes, self.count)
        ]
        self.count, self.checksum = total, self.checksum + checksum(lines)
        self.matches += filter(re.compile(PATTERN.encode()).search, lines)
        self.last += lines
        return b"\n".join([*lines, b""])
