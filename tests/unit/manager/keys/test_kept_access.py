"""A restore in place lets nobody back in."""

from dataclasses import replace

from manager.startup.kept_access import keep_access
from pyswarm.docker.labels import LENT_TO
from pyswarm.objects import (
    Channel,
    Cluster,
    GitSettings,
    GitSource,
    Grant,
    Incident,
    IssuedCertificate,
    JoinTokens,
    Node,
    PreviewSettings,
    Revoked,
    RootCA,
    Secret,
    Service,
    StackPreviews,
    User,
)
from pyswarm.specs import (
    ClusterSpec,
    EndpointSpec,
    PortConfig,
    Route,
    SecretSpec,
    ServiceSpec,
    SsoProvider,
    SsoSettings,
)

NOW = 1000.0
CLUSTER = Cluster(id="c")


def restore(saved, current):
    def complete(objects):
        return {obj.id: obj for obj in (CLUSTER, *objects)}.values()

    return {obj.id: obj for obj in keep_access(complete(saved), complete(current), NOW)}


def secret(id, name, data=b"", **labels):
    return Secret(id=id, spec=SecretSpec(name=name, data=data, labels=labels))


def web(*ports, **guards):
    routes, endpoint = (Route(host="a.test", port=80, **guards),), EndpointSpec(ports=ports)
    return Service(id="web", spec=ServiceSpec(name="web", domains=routes, endpoint=endpoint))


def test_users_and_tokens_stay_while_other_settings_go_back():
    ann, bob = (
        User(id="a", name="ann"),
        User(id="b", name="bob", grants=(Grant(role="admin"),), password=b"1"),
    )
    saved = Cluster(
        id="c",
        spec=ClusterSpec(task_history_limit=1, ui_addr="0.0.0.0:9443", plain_text_accepted=True),
        users=(ann, bob),
        root_ca=RootCA(join_tokens=JoinTokens(worker="old")),
    )
    current = Cluster(
        id="c",
        spec=ClusterSpec(
            data_path_encryption="auto",
            plain_text_accepted=True,
            sso=SsoSettings(provider=SsoProvider(secret="sso")),
        ),
        users=(replace(bob, id="b2", first_id="b", grants=(Grant(),), password=b"2"),),
        root_ca=RootCA(join_tokens=JoinTokens(worker="new")),
    )
    restored = restore([saved], [current, secret("s1", "sso"), secret("s2", "unrelated")])
    assert restored.keys() == {"c", "s1"}
    assert restored["c"] == replace(current, spec=replace(current.spec, task_history_limit=1))


def test_a_later_guard_stays_with_its_passwords_and_its_closed_port():
    saved = web(PortConfig(target_port=80, published_port=8080))
    guarded = web(basic_auth="staff", allow=("10.0.0.0/8",))
    restored = restore([saved], [guarded, secret("s", "staff", b"ann:1")])
    assert restored["web"].spec == guarded.spec
    assert restored["s"].spec.data == b"ann:1"


def test_a_guard_that_was_lowered_since_comes_back():
    assert restore([web(allow=("10.0.0.0/8",))], [web()])["web"].spec.domains[0].allow


def test_withdrawn_passwords_and_loans_stay_withdrawn():
    saved = [
        web(basic_auth="staff"),
        secret("s1", "staff", b"ann:1"),
        secret("k", "key", **{LENT_TO: "blog"}),
    ]
    restored = restore(saved, [web(basic_auth="staff"), secret("s2", "staff", b"bob:2"), secret("k", "key")])
    assert (restored["s1"].spec.data, restored["k"].spec.labels) == (b"bob:2", {})


def test_previews_keep_their_guard():
    public = StackPreviews(id="shop", settings=PreviewSettings(domain="try.test"), allowed=("secret key",))
    private = StackPreviews(id="shop", settings=PreviewSettings(domain="try.test", sign_in=("ann",)))
    assert restore([public], [private])["shop"] == private


def test_a_repository_gets_no_rights_back():
    saved = GitSource(id="shop", settings=GitSettings(url="u", privileged=True), webhook_key=b"old")
    current = GitSource(id="shop", settings=GitSettings(url="u"), webhook_key=b"new")
    assert restore([saved], [current])["shop"] == current
    assert restore([saved], [])["shop"].paused


def test_a_removed_node_stays_out_but_one_that_a_restore_dropped_returns():
    nodes = [
        Node(id=id, certificates=(IssuedCertificate(serial=id, until=until),))
        for id, until in (("removed", 2 * NOW), ("expired", NOW / 2), ("dropped", 2 * NOW))
    ]
    current = Cluster(id="c", root_ca=RootCA(revoked=(Revoked(serial="removed", until=2 * NOW),)))
    restored = restore(nodes, [current])
    assert restored.keys() == {"c", "dropped"}
    assert restored["c"].root_ca.revoked == current.root_ca.revoked


def test_no_notification_goes_to_a_destination_that_was_removed():
    saved = [Channel(id="gone", url=b"old"), Channel(id="moved", url=b"old")]
    moved = Channel(id="moved", url=b"new", stacks=("shop",))
    assert restore([*saved, Incident(id="i", channels=("gone",))], [moved]) == {"c": CLUSTER, "moved": moved}
