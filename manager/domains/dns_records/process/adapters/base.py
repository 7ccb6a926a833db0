"""What all adapters share: they list a zone, and change single records."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.zone import ADDRESS_TYPES, Change, Record

Listed = Mapping[str, Any]
"""A record as the provider lists it: `type`, `name`, `content` and `ttl`, and whatever an adapter adds."""


def require(options: Mapping[str, str], *names: str) -> None:
    if missing := [name for name in names if not options.get(name)]:
        raise Refused(f"its secret needs {' and '.join(f'a line {name}=...' for name in missing)}")


def quoted(record: Record) -> str:
    """Return the content as in a zone file. The text that pyswarm writes is short, and needs no escapes."""
    return f'"{record.content}"' if record.type == "TXT" else record.content


class Adapter(ABC):
    """A session for one zone. Unless it queues them, changes of different names may run in threads."""

    min_ttl = 0

    def __init__(self, provider: str, options: Mapping[str, Any], zone: str, ttl: int) -> None:
        """`options` are those of `catalog.typed_options`, whose types depend on the provider."""
        self.provider, self.options, self.zone, self._wanted_ttl = provider, options, zone, ttl
        self.listed: dict[Record, Listed] = {}
        """The last listing, with each record as the provider writes it."""
        self.queued: list[Change] = []

    @property
    def ttl(self) -> int:
        return max(self._wanted_ttl, self.min_ttl)

    @staticmethod  # noqa: B027 (it is optional)
    def check(options: Mapping[str, str]) -> None:
        """Raise Refused for options that the provider would fail on with an unclear error."""

    @abstractmethod
    def log_in(self) -> None: ...

    def flush(self) -> None:  # noqa: B027 (it is optional)
        """Send the queued changes. Only an adapter whose `Quota` is `batched` has any."""

    def list_name_servers(self) -> list[str]:
        """Return the name servers to compare with the zone's delegation."""
        return [listed["content"] for listed in self._siblings(self.zone, "NS")]

    def read(self) -> list[Record]:
        self.flush()
        self.listed = {self._record(listed): listed for listed in self._list()}
        return list(self.listed)

    @abstractmethod
    def create(self, record: Record) -> None: ...

    @abstractmethod
    def delete(self, record: Record) -> None: ...

    @abstractmethod
    def set_ttl(self, record: Record) -> None: ...

    @abstractmethod
    def _list(self) -> Iterator[Listed]: ...

    def _relative(self, name: str, *, apex: str) -> str:
        return apex if name == self.zone else name.removesuffix(f".{self.zone}")

    def _siblings(self, name: str, *types: str) -> list[Listed]:
        return [
            listed for record, listed in self.listed.items() if record.name == name and record.type in types
        ]

    def _record(self, listed: Listed) -> Record:
        name = (
            str(listed["name"])
            .lower()
            .replace("\\052", "*")
            .removesuffix(".")
            .removeprefix("@")
            .removeprefix(".")
        )
        if not f".{name}".endswith(f".{self.zone}"):
            name = f"{name}.{self.zone}".removeprefix(".")
        type, content = str(listed["type"]).upper(), str(listed.get("content") or "").strip('"')
        if type in ADDRESS_TYPES:
            with suppress(ValueError):
                content = str(ip_address(content))
        elif type == "CNAME" and "." not in content:  # relative to the zone
            content = f"{content}.{self.zone}".removeprefix("@.")
        ttl = str(listed.get("ttl"))
        seconds = int(ttl) if ttl.isdecimal() else 0
        return Record(name, type, content, seconds, bool(listed.get("disabled")), self.min_ttl)


class RecordSetAdapter(Adapter):
    """For an API that only replaces all records of a name and type. Each change reads the set again, so that it keeps
    what others have added since the listing."""

    def create(self, record: Record) -> None:
        old = self._members(record)
        if record not in map(self._record, old):
            self._replace(record, [*old, {"content": quoted(record)}], old[0]["ttl"] if old else self.ttl)

    def delete(self, record: Record) -> None:
        old = self._members(record)
        if kept := [listed for listed in old if self._record(listed) != record]:
            self._replace(record, kept, old[0]["ttl"])
        elif old:
            self._remove(record, old)

    def set_ttl(self, record: Record) -> None:
        if old := self._members(record):
            self._replace(record, old, self.ttl)

    def _members(self, record: Record) -> list[Listed]:
        return [
            listed
            for listed in self._list_set(record)
            if (self._record(listed).name, listed["type"]) == (record.name, record.type)
        ]

    @abstractmethod
    def _list_set(self, record: Record) -> Iterator[Listed]:
        """Yield the records of this name and type, and possibly others."""

    @abstractmethod
    def _replace(self, record: Record, members: Sequence[Listed], ttl: int) -> None:
        """Give the record's set these members, creating it if needed."""

    def _remove(self, record: Record, members: Sequence[Listed]) -> None:
        """Remove the record's set, which has these members."""
        self._replace(record, [], self.ttl)
