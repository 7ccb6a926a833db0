"""A zone's records as the provider lists them, and the TXT records that say which cluster owns a name. Does no I/O."""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Literal

from pyswarm.plumbing.printable import plain

ADDRESS_TYPES = ("A", "AAAA")
_REFERRING = ("MX", "NS", "SRV")
_SIGNING = ("RRSIG", "NSEC", "NSEC3", "NSEC3PARAM", "DNSKEY", "CDS", "CDNSKEY", "ZONEMD", "TYPE65534")
"""The types that a server keeps by itself in a signed zone. The last is BIND's signing state."""
CHECK_PREFIX = "pyswarm-check-"
_OWNER = "heritage=pyswarm,pyswarm/owner="
_PREFIX = "_pyswarm"
_MAX_LABEL = 63


@dataclass(frozen=True, slots=True)
class Record:
    name: str
    """In lower case, without a final dot."""
    type: str
    content: str
    """An address in its shortest form, or text without quotes."""
    ttl: int = field(default=0, compare=False)
    """0 if it is unknown, or the provider chooses it."""
    disabled: bool = field(default=False, compare=False)
    """Whether the provider stores the record without serving it."""
    min_ttl: int = field(default=0, compare=False)
    """The lowest TTL that the provider would give it, or 0 if that is unknown."""

    def __str__(self) -> str:
        return plain(f"{self.type} {self.content}")


@dataclass(frozen=True, slots=True)
class Change:
    action: Literal["create", "delete", "set_ttl"]
    """`set_ttl` gives all records of this name and type the configured TTL, or their `min_ttl` if that is higher."""
    record: Record
    batched: bool = field(default=False, compare=False)
    """Whether it may wait for the next listing, which then raises its error."""


class Zone:
    def __init__(
        self,
        name: str,
        records: Iterable[Record],
        *,
        adapted: bool,
        parallelism: int = 1,
        batched: bool = False,
        delegated_to: Sequence[str] = (),
    ) -> None:
        """`adapted` says whether pyswarm has an adapter for the provider. Only then can it change TTLs, and keep the
        provider's own settings on a record. `parallelism` and `batched` are its `Quota`'s. `delegated_to` are the name
        servers that answer instead of the provider's."""
        self.name = name
        self.adapted = adapted
        self.parallelism = parallelism
        self.batched = batched
        self.delegated_to = delegated_to
        self._records: dict[str, list[Record]] = defaultdict(list)
        self._users: dict[str, list[Record]] = defaultdict(list)
        self.records = [record for record in records if record.type not in _SIGNING]
        for record in self.records:
            self._records[record.name].append(record)
            if record.type in _REFERRING:
                self._users[self._target(record)].append(record)
        lasting = [each for each in self._records if not each.startswith("_acme-challenge.")]
        self._existing = {name, *lasting, *(parent for each in lasting for parent in self.parents(each))}
        manual = {record.name for record in self.records if not self.is_automatic(record)}
        self.occupied = manual.union(*map(self.parents, manual))
        """The names that exist even without a cluster's records."""

    def _target(self, record: Record) -> str:
        """Return the name at the end of a record's content. Some providers write it relative to the zone."""
        target = record.content.lower().rpartition(" ")[2].replace("@", self.name)
        return target.removesuffix(".") if "." in target else f"{target}.{self.name}"

    def users_of(self, name: str) -> list[Record]:
        """Return the records that send mail, DNS queries or another protocol to the name's addresses."""
        return self._users.get(name, [])

    def hidden_by(self, name: str) -> tuple[str, list[Record]]:
        """Return the highest name that a record at or below `name` would create, and the wildcard's records that
        answer for it until then. A wildcard answers only for names that do not exist, and a record makes all names
        above it exist (RFC 4592)."""
        created = list(takewhile(lambda parent: parent not in self._existing, (name, *self.parents(name))))
        return (created[-1], self.at(f"*.{created[-1].partition('.')[2]}")) if created else (name, [])

    def at(self, name: str, *types: str) -> list[Record]:
        """Return a name's records of these types, or all of them."""
        return [record for record in self._records.get(name, ()) if not types or record.type in types]

    def parents(self, name: str) -> Iterator[str]:
        """Yield the names above `name`, up to the zone's."""
        while name != self.name and "." in name:
            name = name.partition(".")[2]
            yield name

    def marker(self, host: str, owner: str) -> Record:
        """Return the ownership record of a host. It stands beside the host: below it, it would hide a wildcard's answer
        for the host, and at the host it would share a record set with SPF."""
        label, _, parent = host.partition(".")
        if host == self.name:
            name = f"{_PREFIX}.{host}"
        elif label == "*":
            name = f"{_PREFIX}-_wildcard.{parent}"
        elif len(f"{_PREFIX}-{label}") > _MAX_LABEL:
            name = f"{_PREFIX}-_{hashlib.sha256(label.encode()).hexdigest()[:32]}.{parent}"
        else:
            name = f"{_PREFIX}-{label}.{parent}"
        return Record(name, "TXT", f"{_OWNER}{owner}")

    def owners(self, host: str) -> list[str]:
        """Return the ids of the clusters that have an ownership record for the host."""
        records = self.at(self.marker(host, "").name, "TXT")
        return [
            record.content.removeprefix(_OWNER) for record in records if record.content.startswith(_OWNER)
        ]

    def is_automatic(self, record: Record) -> bool:
        """Return whether the server, a cluster or an ACME client may change the record at any time."""
        return (
            record.type == "SOA"
            or record.name.startswith(CHECK_PREFIX)
            or (record.type == "TXT" and record.name.startswith((_PREFIX, "_acme-challenge.")))
            or (record.type in ADDRESS_TYPES and bool(self.owners(record.name)))
        )
