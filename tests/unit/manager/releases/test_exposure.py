"""Protection is lowered only on request."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cli.parsing.domains import route
from manager.auth.rbac import Access
from manager.dispatcher.proxy_table import ProxyTracker
from manager.domains.routing.previews import read_routed_specs
from manager.releases import deploys
from pyswarm.api import DeployRequest, Release
from pyswarm.errors import Invalid
from pyswarm.objects import PreviewSettings, Service, StackPreviews
from pyswarm.rules import validate
from pyswarm.rules.domains.exposure import find_openings, keep_in_deploy, keep_in_rollback, keep_in_service
from pyswarm.rules.domains.private_domains import describe_openings
from pyswarm.specs import EndpointSpec, PortConfig, with_container
from tests.sim.stacks.reach_model import answer_requests
from tests.unit.manager.releases.staged_shop import FACTORY, GOOD, KINDS, Shop
from tests.unit.staged_risks import risks_of


def web(domains, spec=GOOD, **fields):
    return replace(spec, domains=tuple(map(route, domains.split())), **fields)


def deployed(running, wanted, last=None):
    (spec,) = keep_in_deploy({"web": running}, [wanted], ["web"], (), {"web": last} if last else {})
    return spec


def opened(before, after):
    reasons = describe_openings(*({spec.name: spec for spec in specs} for specs in (before, after)))
    return " ".join(reason.argument("address") for reason in reasons)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("a.test,sign-in", "a.test", "a.test"),
        ("a.test,sign-in", "b.test", "b.test"),
        ("a.test,sign-in", "a.test,sign-in,open-path=/x", "a.test/x"),
        ("a.test,sign-in=ann", "a.test,sign-in", "a.test"),
        ("a.test a.test/x,basic-auth=s", "a.test", "a.test/x"),
        ("a.test a.test/x,sign-in", "a.test a.test/x,sign-in b.test", "b.test/x"),
        ("*.a.test x.a.test,sign-in", "*.a.test", "x.a.test"),
        ("a.test/x,sign-in", "a.test/y", "a.test/y"),
        ("a.test,allow=10.0.0.0/24", "a.test,allow=10.0.0.0/8", "a.test"),
        ("a.test,allow=10.0.0.0/8", "a.test,allow=10.0.0.1", ""),
        ("a.test,basic-auth=s", "a.test,sign-in", ""),
        ("a.test,sign-in", "", ""),
        ("a.test,sign-in", "a.test,sign-in b.test,redirect=https://a.test", ""),
        ("a.test,sign-in,port=1", "a.test,sign-in,port=1 b.test,port=2", ""),
        ("a.test,sign-in,port=1 b.test,port=2", "a.test,sign-in,port=1 b.test,port=1", "b.test"),
        ("a.test,sign-in,port=1 b.test", "a.test,sign-in,port=1 b.test c.test,port=1", "c.test"),
        ("a.test,sign-in b.test", "a.test,sign-in b.test c.test", ""),
    ],
)
def test_what_a_change_opens(before, after, expected):
    assert opened([web(before)], [web(after)]) == expected


@pytest.mark.parametrize(
    ("before", "after", "code"),
    [
        ("a.test,sign-in", "a.test,sign-in=false", "guard_edited"),
        ("a.test,sign-in=ann", "a.test,sign-in", "guard_edited"),
        ("a.test,sign-in", "a.test,sign-in,open-path=/x", "guard_edited"),
        ("a.test,sign-in", "a.test,sign-in a.test/x,sign-in=false", "guard_edited"),
        ("a.test,sign-in", "a.test,sign-in b.test,sign-in=false", "guard_edited"),
        ("a.test,sign-in", "a.test,sign-in b.test", "domain_opened"),
        ("a.test,sign-in", "a.test,allow=false", "domain_opened"),
        ("a.test a.test/x,sign-in", "a.test,sign-in=false", "domain_opened"),
        ("a.test,sign-in a.test/x,sign-in=ann", "a.test,sign-in", "guard_lowered"),
        ("*.a.test,sign-in=false x.a.test,sign-in", "*.a.test,sign-in=false", "domain_opened"),
    ],
)
def test_only_an_opening_by_side_effect_has_a_refusing_code(before, after, code):
    assert [risk.code for risk in describe_openings({"web": web(before)}, {"web": web(after)})] == [code]


GUARDS = "", ",tls=off", ",sign-in", ",sign-in=ann", ",basic-auth=s", ",sign-in,open-path=/admin/hooks"
SPECS = st.dictionaries(
    st.sampled_from(
        [
            host + path
            for host in ("a.x.test", "b.x.test", "*.x.test")
            for path in ("", "/admin", "/admin/hooks")
        ]
    ),
    st.tuples(st.sampled_from(GUARDS), st.sampled_from(("", ",allow=192.0.2.0/24", ",allow=192.0.2.1"))),
    max_size=4,
).map(lambda routes: web(" ".join(address + "".join(options) for address, options in routes.items())))


@settings(max_examples=200, deadline=None)
@given(SPECS, SPECS)
def test_an_unattended_change_is_valid_and_opens_nothing(running, wanted):
    (kept,) = keep_in_rollback({"web": running}, [wanted])
    assert not opened([running], [kept])
    assert kept == wanted or opened([running], [wanted])
    before, after = answer_requests(running.domains), answer_requests(kept.domains)
    assert not [request for request, admits in after.items() if admits and before.get(request) is False]
    validate.service(kept)


@settings(max_examples=200, deadline=None)
@given(SPECS, SPECS)
def test_unchanged_files_are_valid_edit_no_guard_and_settle(running, wanted):
    kept = deployed(running, wanted, last=wanted)
    for opening in find_openings({"web": running}, {"web": kept}):
        assert opening.old.address != opening.new.address, "only a new address is left to the table of risks"
    validate.service(kept)
    assert deployed(kept, wanted, last=wanted) == kept


def test_a_rollback_keeps_a_webhook_open_that_had_got_its_own_route():
    wanted = web("a.test/admin,sign-in,open-path=/admin/hooks")
    assert keep_in_rollback({"web": web("a.test/admin,sign-in a.test/admin/hooks")}, [wanted]) == (wanted,)


def test_a_rollback_keeps_the_part_of_an_open_path_that_is_still_open():
    running = web("a.test,sign-in,open-path=/admin/hooks")
    assert keep_in_rollback({"web": running}, [web("a.test,sign-in,open-path=/admin")]) == (running,)


def test_a_private_path_does_not_fall_to_another_service():
    running = {"web": web("a.test/x,sign-in"), "site": web("a.test", name="site")}
    assert keep_in_rollback(running, [web("")]) == (running["web"],)


def test_a_port_does_not_return_beside_a_guard():
    private = web("a.test,sign-in")
    published = replace(
        private, endpoint=EndpointSpec(ports=(PortConfig(target_port=80, published_port=81),))
    )
    assert opened([private], [published]) == opened([web("a.test", published)], [published]) == "a.test"
    assert keep_in_rollback({"web": private}, [published]) == (private,)
    assert deployed(private, published, last=published) == private
    assert deployed(private, published, last=private) == published, "the table of risks refuses a new port"


@pytest.mark.parametrize("kind", ["atomic", "cancel", "canary", "failure_action"])
def test_an_automatic_rollback_keeps_a_private_path(kind):
    shop, private = Shop(KINDS[kind]), web("a.test,port=80 a.test/admin,port=80,sign-in", KINDS[kind])
    shop.deploy(with_container(private, image="a:2"))
    shop.roll_back(kind)
    assert shop.web.spec == private


@pytest.mark.parametrize("by_deploy", [False, True])
def test_only_a_commit_that_ends_a_guard_lowers_it(by_deploy):
    shop, private, responses = Shop(), web("a.test,port=80,sign-in"), []

    def commit(spec):
        spec = with_container(spec, image=f"b:{len(responses)}")
        request = DeployRequest(stack="shop", services=(spec,), release=Release(trigger="git"))
        shop.apply(lambda tx: responses.append(deploys.deploy(tx, FACTORY, request, Access())))
        return shop.web.spec.domains, len(responses[-1].kept_protection), len(responses[-1].openings)

    commit(GOOD)
    shop.deploy(private) if by_deploy else shop.edit(lambda _: private)
    assert commit(GOOD) == commit(GOOD) == (private.domains, 1, 0)
    assert commit(private) == (private.domains, 0, 0)
    assert commit(GOOD) == (private.domains, 1, 0)
    public = web("a.test,port=80,sign-in=false")
    assert commit(public) == (public.domains, 0, 1)


def test_an_outgoing_route_gets_its_successors_guards_at_once():
    shop, site = Shop(), with_container(replace(GOOD, name="site"), image="crash:1")
    shop.deploy(site, prune=True)
    tracker = ProxyTracker(shop.view)
    request = DeployRequest(stack="shop", services=(web("a.test,port=80,sign-in", site),))
    shop.apply(lambda tx: (deploys.deploy(tx, FACTORY, request, Access()), [*map(tracker.note, tx.changes)]))
    tracker.refresh(shop.view)
    served = [(s.name, r.sign_in) for s in tracker.value.services for r in s.routes if r.host == "a.test"]
    assert served == [("web", ("*",))]


def test_a_rollback_returns_a_public_host_to_a_service_with_a_private_one():
    good = web("shop.test admin.test,sign-in")
    running = {"web": web("admin.test,sign-in"), "front": web("shop.test", name="front")}
    assert keep_in_rollback(running, [good], removed=["front"]) == (good,)


@pytest.mark.parametrize("target", [22, 80])
def test_a_rollback_leads_a_port_back(target):
    good, bad = (
        web(
            "a.test,sign-in",
            endpoint=EndpointSpec(ports=(PortConfig(target_port=port, published_port=2222),)),
        )
        for port in (target, 2222)
    )
    assert keep_in_rollback({"web": bad}, [good]) == (good,)


@pytest.mark.parametrize(
    ("committed", "running", "wanted", "expected"),
    [
        (None, "allow=10.0.0.0/24", "allow=192.0.2.1", "allow=192.0.2.1"),
        (None, "sign-in=ann,sign-in=eve", "sign-in=ann,sign-in=bob", "sign-in=ann"),
        (None, "basic-auth=new", "basic-auth=old", "basic-auth=new"),
        ("sign-in,open-path=/a", "sign-in", "sign-in,open-path=/a,open-path=/b", "sign-in,open-path=/b"),
        (
            "sign-in=ann,sign-in=bob",
            "sign-in=ann",
            "sign-in=ann,sign-in=bob,sign-in=cy",
            "sign-in=ann,sign-in=cy",
        ),
        ("allow=10.0.0.1", "allow=10.0.0.2", "allow=10.0.0.1", "allow=10.0.0.2"),
    ],
)
def test_lists_are_merged_by_entry(committed, running, wanted, expected):
    running, wanted, expected = (web(f"a.test,{guard}") for guard in (running, wanted, expected))
    if committed:
        assert deployed(running, wanted, last=web(f"a.test,{committed}")) == expected
    else:
        assert keep_in_rollback({"web": running}, [wanted]) == (expected,)


def test_dropping_the_guard_of_future_previews_is_an_opening():
    public, responses = PreviewSettings(domain="try.test"), []
    shop = Shop(previews=replace(public, sign_in=("*",)))
    request = DeployRequest(stack="shop", services=(GOOD,), previews=replace(public, ended=("sign_in",)))
    shop.apply(lambda tx: responses.append(deploys.deploy(tx, FACTORY, request, Access())))
    assert [opening.argument("address") for opening in responses[0].openings] == ["*.try.test"]


def test_removing_a_private_successor_opens_the_route_that_it_was_to_take():
    old = Service(id="1", spec=web(""), outgoing_routes=(route("a.test"),))
    successor = Service(id="2", spec=web("a.test,sign-in", name="next"))
    assert not risks_of([old, successor], lambda tx: tx.put(replace(successor, spec_version=2)))
    (opening,) = risks_of([old, successor], lambda tx: tx.put(replace(successor, pending_delete=True)))
    assert opening.argument("address") == "a.test"


@pytest.mark.parametrize(
    ("current", "added", "expected"),
    [
        ("sign-in=ann,open-path=/x", "port=81", "port=81,sign-in=ann,open-path=/x"),
        ("sign-in", "port=81,sign-in=false", "port=81,sign-in=false"),
        ("sign-in", "basic-auth=s", "sign-in"),
        ("sign-in", "basic-auth=s,sign-in=false", "basic-auth=s,sign-in=false"),
        ("basic-auth=s", "sign-in", "sign-in"),
        ("basic-auth=s,allow=::1", "port=81,tls=off", "port=81,basic-auth=s,allow=::1"),
        ("port=81", "port=81,allow=false", "port=81"),
    ],
)
def test_a_route_keeps_the_guards_that_it_leaves_out(current, added, expected):
    assert keep_in_service([route(f"a.test,{current}")], web(f"a.test,{added}")) == web(f"a.test,{expected}")


def test_sign_in_cannot_be_combined_with_basic_auth():
    with pytest.raises(Invalid, match="cannot be combined with `basic_auth`"):
        validate.service(web("a.test,sign-in,basic-auth=s"))


def test_a_services_last_public_host_returns_private():
    (kept,) = keep_in_rollback({"web": web("admin.test,sign-in")}, [web("shop.test admin.test,sign-in")])
    assert kept == web("shop.test,sign-in admin.test,sign-in")


def test_a_new_host_is_compared_only_with_its_own_service():
    assert not opened([web("a.test,sign-in")], [web("b.test", name="renamed")])
    assert opened([web("a.test,sign-in")], [web("a.test", name="renamed")]) == "a.test"


def test_the_paths_of_a_rolled_back_new_service_return_with_their_guards():
    shop = Shop()
    shop.deploy(web("a.test/admin,port=80,sign-in", name="admin"))
    assert read_routed_specs(shop.view).keys() == {"web", "admin"}
    shop.roll_back("atomic")
    assert read_routed_specs(shop.view) == {"web": web("a.test,port=80 a.test/admin,port=80,sign-in")}


@pytest.mark.parametrize(("pre_deploy", "admitted"), [((), ("*",)), (("migrate",), ())])
def test_added_protection_waits_only_for_pre_deploy(pre_deploy, admitted):
    shop = Shop()
    shop.deploy(web("a.test,port=80,sign-in", with_container(GOOD, image="crash:1"), pre_deploy=pre_deploy))
    table = ProxyTracker(shop.view).value
    assert [r.sign_in for s in table.services for r in s.routes if r.host == "a.test"] == [admitted]


def test_a_commit_keeps_the_previews_guards():
    public = PreviewSettings(domain="try.test")
    shop = Shop(previews=replace(public, sign_in=("*",)))
    request = DeployRequest(stack="shop", services=(GOOD,), previews=public, release=Release(trigger="git"))
    shop.apply(lambda tx: deploys.deploy(tx, FACTORY, request, Access()))
    assert shop.view.get(StackPreviews, "shop").settings == replace(public, sign_in=("*",))
