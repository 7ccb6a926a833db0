"""What users see of the DNS records: plans, deploys, `domain ls`, `why`, `doctor` and notifications."""

import json
from dataclasses import replace

import pytest

from cli.output import domains, screen
from manager.domains.dns_records.zone import Record
from manager.notifications import watcher
from pyswarm.api import PLAN_ATTEMPT, DeployRequest, Domain, Release
from pyswarm.objects import Channel, Cluster, DnsAddress, DnsName
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.domains.descriptions import remedy
from pyswarm.specs import ClusterSpec, DnsSettings, Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit import dns_cluster
from tests.unit.cli_manager import CliManager
from tests.unit.dns_cluster import ADDRESSES, CONNECT, NODES, TOKEN, flat, site, stored
from tests.unit.leader_parts import call
from tests.unit.manager.auth import rbac_cluster
from tests.unit.stack_releases import write

BOTH = ", ".join(ADDRESSES)
FAILURE = reason(Code.DNS_PROVIDER_FAILED, zone="example.com", detail="503")
CONFLICT = reason(Code.DNS_FOREIGN_RECORDS, host="shop.example.com", records="A 192.0.2.7")
CONNECTED = Cluster(
    id="c1", spec=ClusterSpec(dns=DnsSettings(provider="cloudflare", secret="dns", zones=("example.com",)))
)


@pytest.fixture
def swarm(tmp_path, project):
    with dns_cluster.running(tmp_path / "run") as manager:
        yield manager


def dns_lines(swarm, *options: str) -> list[str]:
    lines = swarm("stack", "plan", *options, "shop").stdout.splitlines()
    return [line for line in lines if " dns " in line or line.startswith("    A")]


def test_without_a_provider_no_output_mentions_dns(swarm, project):
    write(project, {"web": site("shop.example.com")})
    assert "dns_records" not in json.loads(swarm("stack", "plan", "--format", "json", "shop").stdout)
    for command in ("stack plan shop", "stack deploy shop", "domain ls", "why shop.example.com", "info"):
        assert "dns" not in swarm(*command.split()).output.lower()


def test_plans_and_deploys_show_the_records_that_change(swarm, project):
    swarm(*CONNECT, input=TOKEN)
    write(project, {"web": site("shop.example.com", "shop.example.org"), "api": site("api.example.com")})
    created = ["+ dns api.example.com", f"    A {BOTH}", "+ dns shop.example.com", f"    A {BOTH}"]
    assert dns_lines(swarm) == created
    assert json.loads(swarm("stack", "plan", "--format", "json", "shop").stdout)["dns_records"][0] == {
        "action": "create",
        "name": "api.example.com",
        "reason": "",
        "addresses": [*ADDRESSES],
    }
    assert f"Creating DNS records for shop.example.com ({BOTH})\n" in swarm("stack", "deploy", "shop").stdout

    assert dns_lines(swarm) == []
    assert dns_lines(swarm, "--unchanged") == [line.replace("+", "=") for line in created]
    assert "DNS" not in swarm("stack", "deploy", "shop").output

    write(project, {"web": site("www.example.com")})
    moved = ["+ dns www.example.com", "- dns shop.example.com (after five TTLs)"]
    assert dns_lines(swarm)[::2] == moved
    assert dns_lines(swarm, "--prune")[::2] == [moved[0], "- dns api.example.com (after five TTLs)", moved[1]]
    assert "Removing DNS records for shop.example.com after" in swarm("stack", "deploy", "shop").stdout
    assert dns_lines(swarm) == []

    write(project, {"web": site("www.example.com", "shop.example.com")})
    assert dns_lines(swarm) == []  # the unused name still has its records


def test_a_deploy_shows_its_records_after_the_pre_deploy_commands(swarm, project):
    swarm(*CONNECT, input=TOKEN)
    write(project, {"web": site("shop.example.com", pre_deploy=["migrate"])})
    assert swarm("stack", "deploy", "shop").stdout.count("Creating DNS records for shop.example.com") == 1


async def test_the_plan_of_a_commit_has_the_records():
    async with rbac_cluster.cluster(DnsAddress(id=ADDRESSES[0])) as swarm:
        await swarm.leader.put(CONNECTED)
        web = replace(rbac_cluster.service(), domains=(Route(host="shop.example.com", port=80),))
        request = DeployRequest(stack="shop", services=(web,), resolve_image="never", dry_run=True)
        request = replace(request, release=Release(git_attempt=PLAN_ATTEMPT))
        (records,) = (await swarm.api.deploy(request, rbac_cluster.ROOT)).dns_records
    assert (records.host, records.addresses) == ("shop.example.com", ADDRESSES[:1])


def test_a_first_deploy_explains_a_conflict_once_without_waiting_for_the_certificate(
    swarm, project, monkeypatch
):
    monkeypatch.setattr(domains, "WAIT", 3600.0)
    swarm(*CONNECT, input=TOKEN)
    swarm.provider.records.add(Record("shop.example.com", "A", "192.0.2.7"))
    write(project, {"web": site("shop.example.com", tls="acme")})
    deployed = flat(swarm("stack", "deploy", "shop").output)
    assert deployed.count("that pyswarm does not own (A 192.0.2.7)") == deployed.count("--take-over") == 1
    assert "shop.example.com: shop.example.com" not in deployed
    assert "shop_web will be at https://shop.example.com" in deployed
    assert dns_lines(swarm) == [f"! dns shop.example.com ({CONFLICT})"]
    for command, code in (
        ("domain ls", 0),
        ("why shop_web", 1),
        ("why shop.example.com", 1),
        ("doctor --all", 1),
    ):
        assert "--take-over 'shop.example.com'" in flat(swarm(*command.split(), code=code).output)


def test_names_that_the_provider_has_not_published_are_not_announced(swarm, project):
    swarm(*CONNECT, input=TOKEN)
    swarm.provider.error = "503"
    write(project, {"web": site("a.example.com", "b.example.com")})
    deployed = swarm("stack", "deploy", "shop")
    assert flat(deployed.stderr).count(str(FAILURE)) == 1
    assert "a.example.com, b.example.com: the DNS provider failed" in deployed.stderr
    assert "will be at http://a.example.com" in deployed.stdout and " is at " not in deployed.stdout


@pytest.mark.parametrize(("problem", "expected"), [(CONFLICT, "--take-over"), (FAILURE, "--secret-file")])
def test_a_failed_challenge_does_not_hide_the_advice_for_the_records(problem, expected):
    elsewhere = reason(Code.DOMAIN_RESOLVES_ELSEWHERE, host="shop.example.com", address="192.0.2.7")
    failed = reason(Code.CHALLENGE_FAILED, elsewhere, challenge="http-01", detail="timeout")
    text = remedy(Domain(host="shop.example.com", dns_zone="example.com", reasons=(failed, problem)), 0.0)
    assert expected in text and "Point shop" not in text


def test_the_list_and_why_show_published_and_withdrawn_addresses(swarm, project, monkeypatch):
    swarm(*CONNECT, input=TOKEN)
    write(project, {"web": site("checkout.example.com", "shop.example.org")})
    swarm("stack", "deploy", "shop")
    stored(swarm, "checkout.example.com", lambda name: name.published == ADDRESSES)
    assert swarm(
        "domain", "ls", "--format", "{{.DNS}} {{.DNSZone}} {{.DNSAddresses}}"
    ).stdout.splitlines() == [
        f"published example.com {','.join(ADDRESSES)}",
        "  ",
    ]
    assert f"Its DNS records point at {BOTH}." in swarm("why", "checkout.example.com").stdout
    assert " DNS Provider: cloudflare (example.com)\n" in swarm("info").stdout
    swarm("node", "update", "--availability", "drain", NODES[1].id)
    stored(swarm, "checkout.example.com", lambda name: name.published == ADDRESSES[:1])
    assert "DNS address 203.0.113.2: withdrawn: its node is drained" in swarm("why", NODES[1].id).stdout
    assert "DNS address 203.0.113.1: published." in swarm("why", NODES[0].id).stdout
    monkeypatch.setattr(screen, "width", lambda: 80)
    header, *rows = swarm("domain", "ls").stdout.splitlines()
    assert "DNS" in header and "published" in rows[0] and "http://checkout.example.com" in rows[0]
    assert len(rows) == 2 and max(map(len, (header, *rows))) <= 80


def test_why_and_doctor_report_problems_that_no_domain_shows(tmp_path):
    address = DnsAddress(id=ADDRESSES[0], node_id=NODES[0].id, reason=reason(Code.DNS_NO_ANSWER))
    unused = DnsName(id="old.example.com", zone="example.com", unused_since=1.0, reason=FAILURE)
    with CliManager(tmp_path, objects=(CONNECTED, *NODES, address, unused)) as swarm:
        why, doctor = flat(swarm("why", code=1).stdout), flat(swarm("doctor", "--all", code=1).stdout)
    assert "alpha: DNS address 203.0.113.1: withdrawn: the leader gets no answer" in why
    assert "Open TCP ports 80 and 443" in why and "Open TCP ports 80 and 443" in doctor
    assert f"old.example.com: {FAILURE}" in doctor


def test_a_zone_and_a_conflict_each_get_one_notification_and_one_resolution(tmp_path, monkeypatch):
    monkeypatch.setattr(watcher, "OPEN_AFTER", 0.0)
    monkeypatch.setattr(watcher, "RESOLVE_AFTER", 0.0)
    shop = DnsName(id="shop.example.com", zone="example.com", stack="shop", reason=CONFLICT)
    blog = DnsName(id="blog.example.com", zone="example.com", stack="blog", unused_since=1.0)
    channels = [
        Channel(id="all"),
        *(Channel(id=stack, stacks=(stack,)) for stack in ("shop", "blog", "wiki")),
    ]
    with CliManager(tmp_path, objects=(CONNECTED, shop, blog, *channels)) as swarm:

        def sent() -> dict[str, list[str]]:
            """Let a new leader check the cluster, and empty the outboxes."""
            call(swarm, watcher.Watcher(swarm.parts.controller, SystemClock(), {}, None)._scan())
            found = swarm.objects(lambda view: [*view.all(Channel)])
            for channel in found:
                swarm.note(channel, outbox=())
            bodies.extend(notice.body for channel in found for notice in channel.outbox)
            return {each.id: [notice.title for notice in each.outbox] for each in found if each.outbox}

        bodies: list[str] = []
        conflict, zone = (
            "The DNS records of shop.example.com are in conflict",
            "The DNS provider fails for zone example.com",
        )
        assert sent() == {key: [conflict] for key in ("all", "shop")}
        assert "A 192.0.2.7" in bodies[0] and "--take-over 'shop.example.com'" in bodies[0]
        swarm.note(blog, reason=FAILURE)
        assert sent() == {key: [zone] for key in ("all", "blog")}
        assert "503" in bodies[-1]
        swarm.note(shop, reason=FAILURE)
        assert sent() == {"shop": [zone]}  # it is unknown whether the conflict has ended
        swarm.note(blog, reason=None)
        swarm.note(shop, reason=CONFLICT)
        assert sent() == {key: [f"Resolved: {zone}"] for key in ("all", "shop", "blog")}
        swarm.note(shop, reason=None, wanted=ADDRESSES, published=ADDRESSES)
        assert sent() == {key: [f"Resolved: {conflict}"] for key in ("all", "shop")}
