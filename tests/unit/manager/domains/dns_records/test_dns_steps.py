"""The changes that a name needs, given its zone's records."""

from dataclasses import replace

import pytest

from manager.domains.dns_records.steps import Writer, next_step
from manager.domains.dns_records.zone import Record, Zone
from pyswarm.objects import DnsName
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

ZONE, HOST = "example.com", "shop.example.com"
A, B, OLD, FOREIGN, V6 = "203.0.113.1", "203.0.113.2", "203.0.113.9", "192.0.2.1", "2001:db8::1"
WRITER = Writer("c+x", {A, B, V6}, 60)
"""A cluster that has taken over from `c`."""


def ip(address, name=HOST, **fields):
    return Record(name, "AAAA" if ":" in address else "A", address, **fields)


def marker(owner, host=HOST):
    return Zone(ZONE, (), adapted=True).marker(host, owner)


MINE, ORIGINAL, HEIR, OTHER = map(marker, ("c+x", "c", "c+x+y", "d"))
OWNED, TAKE_OVER = {"owned": True}, {"take_over": True}
REMOVING = {"removing": True, "unused_since": 1.0}
CLAIM = [("create", MINE)]
WILDCARD = f"*.{ZONE}"

CHANGES = {
    "a free name": ({}, [Record(HOST, "MX", "10 mail")], CLAIM),
    "no address yet": ({"wanted": ()}, [], []),
    "marked": ({}, [MINE], [("create", ip(A))]),
    "in line": (OWNED, [MINE, ip(A, ttl=60)], []),
    "add first": (OWNED, [MINE, ip(B)], [("create", ip(A))]),
    "then remove": (OWNED, [MINE, ip(A), ip(B)], [("delete", ip(B))]),
    "a former address": ({**OWNED, "ours": (OLD,)}, [MINE, ip(A), ip(OLD)], [("delete", ip(OLD))]),
    "AAAA replaces no A": ({**OWNED, "wanted": (V6, A)}, [MINE, ip(V6), ip(B)], [("create", ip(A))]),
    "nor before IPv4 is ready": ({**TAKE_OVER, "wanted": (V6,)}, [MINE, ip(V6), ip(FOREIGN)], []),
    "another TTL": (OWNED, [MINE, ip(A, ttl=300)], [("set_ttl", ip(A))]),
    "a wildcard that leads here": ({}, [ip(B, WILDCARD)], CLAIM),
    "its own wildcard": ({}, [ip(OLD, WILDCARD), marker("c+x", WILDCARD)], CLAIM),
    "a wildcard that does not apply": ({}, [ip(FOREIGN, WILDCARD), Record(HOST, "TXT", "x")], CLAIM),
    "nor above an existing name": ({}, [ip(FOREIGN, WILDCARD), ip(FOREIGN, f"db.{HOST}")], CLAIM),
    "an alias of an owned name": ({}, [Record(HOST, "CNAME", f"{ZONE}."), marker("c+x", ZONE)], []),
    "take-over marks": (TAKE_OVER, [ip(FOREIGN)], CLAIM),
    "mail that already comes here": (TAKE_OVER, [ip(B), Record(ZONE, "MX", f"10 {HOST}.")], CLAIM),
    "take-over adds": (TAKE_OVER, [MINE, ip(FOREIGN)], [("create", ip(A))]),
    "take-over removes": (TAKE_OVER, [MINE, ip(A), ip(FOREIGN)], [("delete", ip(FOREIGN))]),
    "marked by hand as advised": (
        {"reason": reason(Code.DNS_UNKNOWN_SETTINGS)},
        [MINE, ip(A), ip(FOREIGN)],
        [("delete", ip(FOREIGN))],
    ),
    "inherited": ({}, [ORIGINAL, ip(OLD)], CLAIM),
    "inherited and marked": (
        {},
        [ORIGINAL, MINE, ip(OLD), ip(A)],
        [("delete", ip(OLD)), ("delete", ORIGINAL)],
    ),
    "an unused name is not inherited": (REMOVING, [ORIGINAL, ip(OLD)], []),
    "the first of two claimants": (OWNED, [MINE, OTHER], [("create", ip(A))]),
    "removal": ({**OWNED, **REMOVING}, [MINE, ip(A)], [("delete", ip(A))]),
    "the marker goes last": ({**OWNED, **REMOVING}, [MINE], [("delete", MINE)]),
    "removal of a foreign name": (REMOVING, [ip(FOREIGN)], []),
}
CONFLICTS = {
    "existing records": ({}, [ip(FOREIGN)], Code.DNS_FOREIGN_RECORDS, []),
    "a deleted marker": (OWNED, [ip(B)], Code.DNS_FOREIGN_RECORDS, []),
    "a foreign wildcard": ({}, [Record(WILDCARD, "CNAME", "x.net")], Code.DNS_HIDES_WILDCARD, []),
    "a wildcard's mail": ({}, [ip(B, WILDCARD), Record(WILDCARD, "MX", "1 m")], Code.DNS_HIDES_WILDCARD, []),
    "a wildcard's other names": ({"id": f"api.{HOST}"}, [ip(B, WILDCARD)], Code.DNS_HIDES_WILDCARD, []),
    "a wildcard during a challenge": (
        {},
        [ip(FOREIGN, WILDCARD), Record(f"_acme-challenge.{HOST}", "TXT", "x")],
        Code.DNS_HIDES_WILDCARD,
        [],
    ),
    "a stray": (OWNED, [MINE, ip(A, ttl=300), ip(FOREIGN, ttl=300)], Code.DNS_FOREIGN_RECORDS, []),
    "a stray after the claim": ({}, [MINE, ip(A), ip(FOREIGN)], Code.DNS_FOREIGN_RECORDS, []),
    "a stray at removal": (REMOVING, [MINE, ip(FOREIGN)], Code.DNS_FOREIGN_RECORDS, [("delete", MINE)]),
    "a CNAME": (TAKE_OVER, [Record(HOST, "CNAME", "x.net")], Code.DNS_BLOCKED, []),
    "a delegation": (TAKE_OVER, [Record(HOST, "NS", "x.net")], Code.DNS_DELEGATED, []),
    "below a DNAME": ({"id": f"x.{HOST}"}, [Record(HOST, "DNAME", "x.net")], Code.DNS_DELEGATED, []),
    "a computed address": (TAKE_OVER, [Record(HOST, "LUA", "A '192.0.2.1'")], Code.DNS_BLOCKED, []),
    "the mail server": (
        TAKE_OVER,
        [ip(FOREIGN), Record(ZONE, "MX", f"10 {HOST}.")],
        Code.DNS_NAME_IN_USE,
        [],
    ),
    "a name server": (TAKE_OVER, [ip(FOREIGN), Record(ZONE, "NS", "shop")], Code.DNS_NAME_IN_USE, []),
    "a disabled record": (TAKE_OVER, [ip(FOREIGN, disabled=True)], Code.DNS_BLOCKED, []),
    "another cluster": (TAKE_OVER, [OTHER, ip(FOREIGN)], Code.DNS_OTHER_CLUSTER, []),
    "a sibling restore": ({}, [marker("c+z")], Code.DNS_OTHER_CLUSTER, []),
    "the second of two claimants": ({}, [OTHER, MINE], Code.DNS_OTHER_CLUSTER, [("delete", MINE)]),
    "succeeded": (OWNED, [MINE, HEIR, ip(B)], Code.DNS_OTHER_CLUSTER, []),
}


def step(fields, records, *, adapted=True, writer=WRITER):
    name = replace(DnsName(id=HOST, zone=ZONE, wanted=(A,)), **fields)
    result = next_step(name, Zone(ZONE, [Record(ZONE, "NS", "ns.net"), *records], adapted=adapted), writer)
    changes = [(change.action, change.record) for group in result.groups for change in group]
    return result.name.reason and result.name.reason.code, changes


@pytest.mark.parametrize(("fields", "records", "changes"), CHANGES.values(), ids=CHANGES)
def test_changes(fields, records, changes):
    assert step(fields, records) == (None, changes)


@pytest.mark.parametrize(("fields", "records", "code", "changes"), CONFLICTS.values(), ids=CONFLICTS)
def test_conflicts(fields, records, code, changes):
    assert step(fields, records) == (code, changes)


def test_a_provider_without_an_adapter_refuses_a_take_over_and_keeps_ttls():
    assert step(TAKE_OVER, [ip(FOREIGN)], adapted=False) == (Code.DNS_UNKNOWN_SETTINGS, [])
    assert step(OWNED, [MINE, ip(A, ttl=300)], adapted=False) == (None, [])


def test_a_cluster_without_ipv4_removes_the_last_a_record():
    fields, writer = {**OWNED, "wanted": (V6,), "ours": (A,)}, replace(WRITER, addresses={V6})
    assert step(fields, [MINE, ip(V6), ip(A)], writer=writer) == (None, [("delete", ip(A))])


def test_a_record_whose_removal_may_still_arrive_replaces_no_other():
    assert step(OWNED, [MINE, ip(A), ip(B)], writer=replace(WRITER, in_doubt={(HOST, A)})) == (None, [])


def test_each_host_has_its_own_valid_marker_inside_the_zone():
    labels = ["*", "wildcard", "a.b", "x" * 54, "x" * 55, "x" * 62 + "y", "x" * 63]
    names = [marker("c", host).name for host in (ZONE, *(f"{label}.{ZONE}" for label in labels))]
    assert names[:2] == [f"_pyswarm.{ZONE}", f"_pyswarm-_wildcard.{ZONE}"]
    assert len(set(names)) == len(names)
    assert all(name.endswith(f".{ZONE}") and max(map(len, name.split("."))) <= 63 for name in names)


@pytest.mark.parametrize("holder", [HOST, f"mail._domainkey.{HOST}"])
def test_a_removal_is_planned_again_if_the_wildcard_could_not_answer(holder):
    zone = Zone(ZONE, [MINE, ip(A), ip(A, WILDCARD), Record(holder, "TXT", "x")], adapted=True)
    step = next_step(DnsName(id=HOST, wanted=(A,), **REMOVING), zone, WRITER)
    assert step.name.hides_wildcard and not step.groups
