"""Debian's Knot and PowerDNS as DNS providers for tests.

Both listen on port 53, so start them only in a network namespace of the test's own, which has no route out."""

import base64
import secrets
import shutil
import sqlite3
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import ClassVar, NamedTuple

ZONE = "example.com"
_SCHEMA = Path("/usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql")


class Row(NamedTuple):
    """A record as in a zone file, so a TXT record has quotes. Only the name has no final dot."""

    name: str
    type: str
    content: str
    ttl: int = 3600


def first_rows(zone: str, address: str) -> list[Row]:
    """Return a name server with glue, and someone else's records."""
    return [
        Row(zone, "NS", f"ns1.{zone}."),
        Row(f"ns1.{zone}", "A", address),
        Row(zone, "MX", f"10 mail.{zone}."),
        Row(zone, "TXT", '"v=spf1 mx -all"'),
        Row(f"mail.{zone}", "A", "192.0.2.25"),
        Row(f"mail.{zone}", "AAAA", "2001:db8::25"),
        Row(f"blog.{zone}", "CNAME", "pages.example.net."),
        Row(f"key._domainkey.{zone}", "TXT", '"v=DKIM1; " "p=MIGf"'),
    ]


@dataclass
class DnsServer(ABC):
    provider: str
    secret: str
    """The text of the file for `--secret-file`."""
    zone: str
    min_ttl: ClassVar[int] = 0
    page_size: ClassVar[int] = 0
    """How many records fill the first page of pyswarm's listing, or 0 if it has no pages."""

    @abstractmethod
    def dump(self) -> set[Row]:
        """Return the zone's records, except those that the server keeps by itself."""

    @abstractmethod
    def add(self, *rows: Row) -> None: ...

    def contents(self, name: str, *types: str) -> set[str]:
        return {row.content for row in self.dump() if row.name == name and row.type in types}


@dataclass
class Knot(DnsServer):
    socket: Path
    log: Path

    def was_updated(self) -> bool:
        """Return whether it has received an RFC 2136 update."""
        return "DDNS" in self.log.read_text()

    def control(self, *commands: str) -> str:
        """Run commands of knotc."""
        script, knotc = "".join(f"{command}\n" for command in commands), ["knotc", "-s", str(self.socket)]
        command = [*knotc, "-b", *commands[0].split()] if len(commands) == 1 else knotc
        done = subprocess.run(command, input=script, check=True, capture_output=True, text=True)
        assert "error" not in done.stderr, done.stderr
        return done.stdout

    def dump(self) -> set[Row]:
        lines = (line.split(None, 4) for line in self.control(f"zone-read {self.zone}").splitlines())
        return {
            Row(name.removesuffix("."), type, content, int(ttl))
            for _, name, ttl, type, content in lines
            if type not in ("SOA", "RRSIG", "NSEC", "DNSKEY", "CDS", "CDNSKEY")
        }

    def add(self, *rows: Row) -> None:
        changes = (f"zone-set {self.zone} {row.name}. {row.ttl} {row.type} '{row.content}'" for row in rows)
        self.control(f"zone-begin {self.zone}", *changes, f"zone-commit {self.zone}")
        assert {*rows} <= self.dump()


@dataclass
class PowerDns(DnsServer):
    database: Path

    def dump(self) -> set[Row]:
        with closing(sqlite3.connect(self.database)) as db:
            query = "SELECT name, type, content, ttl, prio FROM records WHERE type != 'SOA'"
            return {
                Row(name, type, f"{prio} " * (type == "MX") + content + "." * (type in _NAMES), ttl)
                for name, type, content, ttl, prio in db.execute(query)
            }

    def add(self, *rows: Row, disabled: bool = False) -> None:
        with closing(sqlite3.connect(self.database)) as db, db:
            for name, type, content, ttl in rows:
                prio, content = content.split() if type == "MX" else (0, content)
                db.execute(
                    "INSERT INTO records (domain_id, name, type, content, ttl, prio, disabled) "
                    "VALUES (1, ?, ?, ?, ?, ?, ?)",
                    (name, type, content.removesuffix("." * (type in _NAMES)), ttl, prio, disabled),
                )


_NAMES = ("NS", "MX", "CNAME")
"""The types whose content ends in a name, which PowerDNS stores without the final dot."""


@contextmanager
def knot(
    folder: Path,
    *,
    address: str = "127.0.0.1",
    enter: Sequence[str] = (),
    zone: str = ZONE,
    rows: Sequence[Row] = (),
    actions: Sequence[str] = ("update", "transfer"),
    signed: bool = False,
) -> Generator[Knot]:
    """Run Knot at `address`, with a TSIG key that may do `actions`. The command `enter` enters its namespace."""
    folder.mkdir(parents=True, exist_ok=True)
    key = base64.b64encode(secrets.token_bytes(32)).decode()
    lines = (
        f"{r.name}. {r.ttl} {r.type} {r.content}\n" for r in (_soa(zone), *first_rows(zone, address), *rows)
    )
    (folder / "zone").write_text("".join(lines))
    with TemporaryDirectory() as run:  # a socket's path must be short
        (folder / "knot.conf").write_text(f"""
server:
  rundir: {run}
  listen: {address}@53
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
log:
  - target: stderr
    any: info
database:
  storage: {folder}
  journal-db-max-size: 16M
  timer-db-max-size: 1M
key:
  - id: pyswarm
    algorithm: hmac-sha256
    secret: {key}
acl:
  - id: pyswarm
    key: pyswarm
    action: [{", ".join(actions)}]
zone:
  - domain: {zone}
    file: {folder}/zone
    acl: pyswarm
    zonefile-sync: -1
    journal-content: none
    dnssec-signing: {"on" if signed else "off"}
""")
        secret = f"auth_token=hmac-sha256:pyswarm:{key}\nddns_server={address}\n"
        server = Knot("ddns", secret, zone, Path(run, "knot.sock"), folder / "knotd.log")
        command = ["knotd", "-c", str(folder / "knot.conf")]
        with _running(command, folder, enter, lambda log: "] loaded" in log and server.socket.exists()):
            assert not signed or "RRSIG" in server.control(f"zone-read {zone}")
            yield server


@contextmanager
def powerdns(
    folder: Path,
    *,
    address: str = "127.0.0.1",
    enter: Sequence[str] = (),
    zone: str = ZONE,
    rows: Sequence[Row] = (),
    signed: bool = False,
) -> Generator[PowerDns]:
    """Run PowerDNS at `address`, with its API on port 8081. `enter` is the command that enters its namespace."""
    assert _SCHEMA.exists(), "install pdns-backend-sqlite3: scripts/install-deps.sh --dev"
    folder.mkdir(parents=True, exist_ok=True)
    key = secrets.token_hex(16)
    secret = f"auth_token={key}\npdns_server=http://{address}:8081\n"
    server = PowerDns("powerdns", secret, zone, folder / "pdns.sqlite3")
    with closing(sqlite3.connect(server.database)) as db:
        db.executescript(f"PRAGMA journal_mode = WAL; BEGIN; {_SCHEMA.read_text()} COMMIT;")
        db.execute("INSERT INTO domains (id, name, type) VALUES (1, ?, 'NATIVE')", (zone,))
        db.commit()
    server.add(_soa(zone), *first_rows(zone, address), *rows)
    with TemporaryDirectory() as run:
        (folder / "pdns.conf").write_text(f"""
launch=gsqlite3
gsqlite3-database={server.database}
gsqlite3-dnssec={"yes" if signed else "no"}
gsqlite3-pragma-synchronous=0
local-address={address}
socket-dir={run}
api=yes
api-key={key}
webserver-address={address}
webserver-allow-from=0.0.0.0/0
security-poll-suffix=
cache-ttl=0
query-cache-ttl=0
negquery-cache-ttl=0
distributor-threads=1
disable-syslog=yes
loglevel=6
""")
        if signed:
            subprocess.run(
                ["pdnsutil", f"--config-dir={folder}", "secure-zone", zone], check=True, capture_output=True
            )
        command = ["pdns_server", f"--config-dir={folder}"]
        with _running(command, folder, enter, lambda log: "operating unthreaded" in log):
            yield server


def _soa(zone: str) -> Row:
    return Row(zone, "SOA", f"ns1.{zone}. hostmaster.{zone}. 1 3600 600 86400 5")


@contextmanager
def _running(
    command: Sequence[str], folder: Path, enter: Sequence[str], is_ready: Callable[[str], bool]
) -> Generator[None]:
    assert shutil.which(command[0]), f"install {command[0]}: scripts/install-deps.sh --dev"
    routes = subprocess.run([*enter, "ip", "route", "show", "default"], check=True, capture_output=True)
    assert not routes.stdout, f"{command[0]} must run where there is no route out"
    log = folder / f"{command[0]}.log"
    with (
        log.open("w") as output,
        subprocess.Popen([*enter, *command], stdout=output, stderr=output) as process,
    ):
        try:
            while not is_ready(log.read_text()):
                assert process.poll() is None, log.read_text()
                time.sleep(0.02)
            yield
        finally:
            process.kill()
