"""`pyswarm domain dns` and its Control methods: the setting, its secret, and who may see and change them."""

from dataclasses import replace

import pytest

from manager.domains.dns_records.zone import Record
from manager.history.event_stream import events_of_change
from pyswarm.api import (
    Empty,
    GetRequest,
    RemoveRequest,
    SetUpDnsRequest,
    SpecBox,
    TakeOverDnsNameRequest,
    UpdateRequest,
)
from pyswarm.errors import InUse, PermissionDenied
from pyswarm.objects import Cluster, DnsName, Grant, Secret
from pyswarm.specs import ClusterSpec, DnsSettings, FileReference, Route, SecretSpec
from tests.unit import certificate_leader, dns_cluster
from tests.unit.dns_cluster import ADDRESSES, CONNECT, TOKEN, flat, site, stored
from tests.unit.leader_parts import call
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, service
from tests.unit.rest_client import rest_over
from tests.unit.stack_releases import write

SETTINGS = DnsSettings(provider="cloudflare", secret="dns-provider", zones=("example.com",))
FOREIGN = Record("shop.example.com", "A", "192.0.2.7")


@pytest.fixture
def swarm(tmp_path, project):
    with dns_cluster.running(tmp_path / "run") as manager:
        yield manager


def state(swarm) -> tuple[DnsSettings | None, dict[str, bytes]]:
    return swarm.objects(
        lambda view: (view.settings.dns, {s.spec.name: s.spec.data for s in view.all(Secret)})
    )


def test_connecting_shows_the_result_for_the_existing_domains(swarm, project):
    assert "No DNS provider is connected" in swarm("domain", "dns").stdout
    swarm.provider.records.add(FOREIGN)
    write(project, {"web": site("shop.example.com", "www.example.com")})
    swarm("stack", "deploy", "shop")
    connected = swarm(*CONNECT, input=TOKEN)
    assert list(map(flat, connected.stdout.splitlines())) == [
        "Provider: cloudflare, with the secret dns-provider",
        "Zones: example.com",
        "Records: public addresses, TTL 60s",
        "",
        "NODE ADDRESS STATE",
        "alpha 203.0.113.1 published",
        "beta10 203.0.113.2 published",
        "",
        "NAME STATE ADDRESSES",
        "shop.example.com conflict",
        "www.example.com published 203.0.113.1, 203.0.113.2",
    ]
    assert (
        "--take-over 'shop.example.com'" in flat(connected.stderr) and "first-token" not in connected.output
    )
    assert FOREIGN in swarm.provider.records

    assert "shop.example.com" in swarm("domain", "dns", "--take-over", "shoq.example.com", code=6).stderr
    taken = swarm("domain", "dns", "--take-over", "Shop.Example.com")
    assert taken.stdout == f"shop.example.com points at {', '.join(ADDRESSES)}\n"
    assert FOREIGN not in swarm.provider.records

    records = set(swarm.provider.records)
    swarm("domain", "dns", "--off")
    assert state(swarm) == (None, {}) and swarm.provider.records == records
    assert "DNS" not in swarm("domain", "ls").output


def test_taking_over_a_previews_host_names_the_wildcard(swarm, project):
    swarm.provider.records.add(replace(FOREIGN, name="*.try.example.com"))
    write(project, {"web": site("a.try.example.com")})
    swarm("stack", "deploy", "shop")
    [service] = swarm.objects(lambda view: list(view.services_with_domains()))
    swarm.note(service, preview_of="production")
    swarm(*CONNECT, input=TOKEN)
    taken = swarm("domain", "dns", "--take-over", "a.try.example.com")
    assert "Taking over *.try.example.com" in taken.stderr
    assert taken.stdout.startswith("*.try.example.com points at")


def test_taking_over_an_alias_fails_with_its_cause(swarm, project):
    swarm(*CONNECT, input=TOKEN)
    swarm.provider.records.add(Record("shop.example.com", "CNAME", "elsewhere.example.net"))
    write(project, {"web": site("shop.example.com")})
    swarm("stack", "deploy", "shop")
    assert "is in the way" in flat(swarm("domain", "dns", "--take-over", "shop.example.com", code=1).stderr)


def test_one_option_changes_alone_and_new_credentials_replace_the_old(swarm, project):
    swarm(*CONNECT, input=TOKEN)
    swarm("domain", "dns", "--ttl", "2m")
    swarm(*CONNECT, input=TOKEN)
    assert state(swarm) == (replace(SETTINGS, ttl=120), {"dns-provider": TOKEN.encode()})

    swarm.provider.error = "the token has expired"
    write(project, {"web": site("shop.example.com")})
    swarm("stack", "deploy", "shop")
    assert "the token has expired" in flat(swarm("domain", "dns").stderr)
    swarm.provider.error = ""
    rotated = swarm("domain", "dns", "--secret-file", "-", input="auth_token=second")
    assert "shop.example.com published" in flat(rotated.stdout) and not rotated.stderr
    assert state(swarm) == (
        replace(SETTINGS, ttl=120, secret="dns-provider-2"),
        {"dns-provider-2": b"auth_token=second"},
    )


def test_the_users_own_secret_is_removable_only_after_disconnecting(swarm):
    swarm("secret", "create", "token", "-", input=TOKEN)
    swarm("domain", "dns", "cloudflare", "--zone", "example.com", "--secret", "token")
    assert "in use by the DNS provider" in swarm("secret", "rm", "token", code=1).stderr
    swarm("domain", "dns", "--off")
    swarm("secret", "rm", "token")


def test_bad_input_changes_nothing(swarm):
    assert "name the provider" in swarm("domain", "dns", "--ttl", "5s", code=None).stderr
    swarm(*CONNECT, input=TOKEN)
    before = state(swarm)
    for options, secret, message in [
        ("--secret-file -", "auth_token=wrong", "the token is invalid"),
        ("--secret-file -", "", "is empty"),
        ("--secret-file - --secret dns-provider", TOKEN, "either --secret or --secret-file"),
        ("--secret typo", "", "such secret: typo"),
        ("hetzner", "", "either --secret or --secret-file"),
        ("cloud/flare --secret dns-provider", "", "not a provider's name"),
        ("--zone *.example.com", "", "is not a zone"),
        ("--zone=", "", "is not a zone"),
        ("--ttl 0s", "", "from 1s to 24h"),
        ("--ttl 25h", "", "from 1s to 24h"),
        ("--off --ttl 5s", "", "takes no other options"),
        ("--ttl 5s --take-over typo.example.com", "", "on its own"),
    ]:
        result = swarm("domain", "dns", *options.split(), input=secret, code=None)
        assert result.exit_code and message in flat(result.stderr), options
        assert state(swarm) == before and not swarm.provider.records


def test_a_rehearsal_shows_that_it_is_paused_and_takes_no_name(tmp_path, project):
    with dns_cluster.running(tmp_path / "run", Cluster(id="c1", backup_series="original/copy")) as swarm:
        write(project, {"web": site("shop.example.com")})
        swarm("stack", "deploy", "shop")
        for shown in (swarm(*CONNECT, input=TOKEN), swarm("domain", "dns"), swarm("domain", "ls")):
            assert "restored copy, which changes no DNS records" in flat(shown.stderr)
            assert "published" not in shown.stdout
        assert (
            "! dns shop.example.com (this cluster is a restored copy" in swarm("stack", "plan", "shop").stdout
        )
        assert "restored copy" in swarm("domain", "dns", "--take-over", "shop.example.com", code=1).stderr
        assert not stored(swarm, "shop.example.com").take_over and not swarm.provider.records


def test_only_an_administrators_actions_are_events(swarm, project):
    changes = []
    swarm.provider.records.add(FOREIGN)
    swarm.objects(lambda view: swarm.parts.controller.observe(lambda _, more: changes.extend(more)))
    write(project, {"web": site("shop.example.com")})
    swarm("stack", "deploy", "shop")
    call(
        swarm, swarm.control.set_up_dns(SetUpDnsRequest(settings=SETTINGS, secret_data=TOKEN.encode()), ROOT)
    )
    call(swarm, swarm.control.take_over_dns_name(TakeOverDnsNameRequest(host="shop.example.com"), ROOT))
    stored(swarm, "shop.example.com", lambda name: name.published == ADDRESSES)
    write(project, {"web": site("www.example.com")})
    swarm("stack", "deploy", "shop")
    events = [event for changed in changes for event in events_of_change(changed, 1, 0.0)]
    events = [event for event in events if event.kind in ("cluster", "secret", "dnsname", "dnsaddress")]
    assert [(event.kind, event.action) for event in events] == [
        ("secret", "create"),
        ("cluster", "update"),
        ("dnsname", "update"),
    ]
    assert {event.by for event in events} == {"root"} and events[-1].name == "shop.example.com"
    assert "first-token" not in repr(events)


@pytest.mark.parametrize(("before", "sent"), [(SETTINGS, None), (None, SETTINGS)])
async def test_a_cluster_update_neither_sets_nor_drops_the_provider(before, sent):
    async with cluster() as swarm:
        await swarm.leader.put(Cluster(id="c1", spec=ClusterSpec(dns=before)))
        spec = ClusterSpec(dns=sent, task_history_limit=9)
        await swarm.api.update(UpdateRequest(kind="cluster", id="c1", spec=SpecBox(cluster=spec)), ROOT)
        settings = await swarm.leader.controller.read(lambda view: view.settings)
    assert (settings.dns, settings.task_history_limit) == (before, 9)


async def test_docker_swarm_update_keeps_the_provider(tmp_path):
    async with rest_over(tmp_path, Cluster(id="c" * 25, spec=ClusterSpec(dns=SETTINGS))) as rest:
        found = await rest("GET", "/swarm")
        spec = {**found["Spec"], "Orchestration": {"TaskHistoryRetentionLimit": 9}}
        await rest("POST", f"/swarm/update?version={found['Version']['Index']}", spec)
        settings = rest.manager.objects(lambda view: view.settings)
    assert (settings.dns, settings.task_history_limit) == (SETTINGS, 9)


async def test_an_operator_can_neither_change_the_provider_nor_reach_its_secret():
    secret = certificate_leader.secret("dns-provider", TOKEN.encode(), id="s" * 25)
    async with cluster(secret) as swarm:
        await swarm.leader.put(Cluster(id="c1", spec=ClusterSpec(dns=SETTINGS)))
        ann = await swarm.user("ann", Grant(role="operator"))
        mount = FileReference(source_name="dns-provider", target="token")
        replaced = SpecBox(secret=SecretSpec(name="dns-provider", labels={"a": "b"}))
        for request in (
            lambda: swarm.api.set_up_dns(SetUpDnsRequest(), ann),
            lambda: swarm.api.take_over_dns_name(TakeOverDnsNameRequest(host="shop.example.com"), ann),
            lambda: swarm.create(ann, service=service(secrets=(mount,))),
            lambda: swarm.api.update(UpdateRequest(kind="secret", id=secret.id, spec=replaced), ann),
        ):
            with pytest.raises(PermissionDenied):
                await request()
        with pytest.raises((PermissionDenied, InUse)):
            await swarm.api.remove(RemoveRequest(kind="secret", ref=secret.id), ann)
        assert not (await swarm.api.get(GetRequest(kind="secret", ref=secret.id), ann)).secret.spec.data


async def test_a_stacks_viewer_sees_only_its_names():
    shared = certificate_leader.site(Route(host="www.example.com", path="/shop"), stack="shop")
    stacks = {
        "shop.example.com": "shop",
        "blog.example.com": "blog",
        "www.example.com": "blog",
        "ui.example.com": "",
    }
    async with cluster(shared, *(DnsName(id=host, stack=stack) for host, stack in stacks.items())) as swarm:
        ann = await swarm.user("ann", replace(SHOP, role="viewer"))
        assert [name.id for name in (await swarm.api.dns(Empty(), ann)).names] == [
            "shop.example.com",
            "www.example.com",
        ]
        assert len((await swarm.api.dns(Empty(), ROOT)).names) == 4
