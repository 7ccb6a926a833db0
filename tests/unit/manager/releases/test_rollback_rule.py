"""Every kind of rollback undoes the release, and keeps the changes that were made meanwhile."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from manager.stacks.previews import record_of
from pyswarm.objects import PreviewSettings, Volume
from pyswarm.specs import (
    Route,
    VolumeSpec,
    with_container,
    with_replicas,
)
from tests.unit.manager.releases.staged_shop import GOOD, KINDS, SHOP, Shop

PUBLIC = PreviewSettings(domain="try.test")
PRIVATE = replace(PUBLIC, allow=("192.0.2.0/24",))
OPENED = replace(PUBLIC, ended=("allow",))


def with_route(spec, change):
    return replace(spec, domains=(change(spec.domains[0]), *spec.domains[1:]))


KEPT = {
    "scale": lambda spec: with_replicas(spec, 4),
    "label": lambda spec: replace(spec, labels={**spec.labels, "owner": "ann"}),
    "sign_in": lambda spec: with_route(spec, lambda route: route.with_sign_in(["*"])),
    "domain": lambda spec: replace(spec, domains=(*spec.domains, Route(host="b.test", port=80))),
}
UNDONE = {"variable": lambda spec: with_container(spec, env=("A=1",))}
RELEASED = {
    "replicas": lambda spec: with_replicas(spec, 3),
    "label": lambda spec: replace(spec, labels={**spec.labels, "tier": "new"}),
    "port": lambda spec: with_route(spec, lambda route: replace(route, port=8080)),
    "timeout": lambda spec: with_route(spec, lambda route: replace(route, timeout=5)),
}


def some_of(table):
    return st.lists(st.sampled_from(sorted(table)), unique=True)


@pytest.mark.parametrize("kind", KINDS)
@settings(max_examples=20)
@given(released=some_of(RELEASED), later=some_of(KEPT | UNDONE))
def test_the_result_is_as_if_only_the_later_changes_had_been_made(kind, released, later):
    shop, expected, bad = Shop(KINDS[kind]), KINDS[kind], with_container(KINDS[kind], image="a:2")
    for name in released:
        bad = RELEASED[name](bad)
    shop.deploy(bad)
    for name in later:
        shop.edit((KEPT | UNDONE)[name])
        expected = KEPT[name](expected) if name in KEPT else expected
    shop.roll_back(kind)
    assert shop.web.spec == expected


@pytest.mark.parametrize("kind", KINDS)
def test_no_rollback_undoes_the_protection_that_the_release_added(kind):
    shop = Shop(KINDS[kind])
    shop.deploy(KEPT["sign_in"](with_container(KINDS[kind], image="a:2")))
    shop.roll_back(kind)
    assert shop.web.spec == KEPT["sign_in"](KINDS[kind])


def test_a_repeated_rollback_undoes_the_edits_too():
    shop = Shop()
    shop.deploy(with_container(GOOD, image="a:2"))
    shop.edit(KEPT["label"])
    shop.roll_back("stack")
    shop.roll_back("stack")
    assert shop.web.spec == GOOD


@pytest.mark.parametrize(
    ("kind", "good", "bad", "expected"),
    [
        ("atomic", PRIVATE, replace(OPENED, expire_after=3600), PRIVATE),
        ("atomic", PUBLIC, replace(PRIVATE, limit=1), PRIVATE),
        ("atomic", PRIVATE, replace(PRIVATE, allow=("10.0.0.0/8",)), PRIVATE),
        ("atomic", None, PUBLIC, None),
        ("stack", PRIVATE, OPENED, PRIVATE),
        ("stack", PUBLIC, PRIVATE, PRIVATE),
    ],
)
def test_the_previews_settings_belong_to_the_revision(kind, good, bad, expected):
    shop = Shop(previews=good)
    shop.deploy(with_container(GOOD, image="a:2"), previews=bad)
    assert record_of(shop.view, "shop").settings == bad
    shop.roll_back(kind)
    assert record_of(shop.view, "shop").settings == expected


def test_a_deploy_that_fails_in_its_migration_leaves_the_previews_private():
    shop = Shop(previews=PRIVATE)
    shop.deploy(replace(GOOD, pre_deploy=("migrate",)), previews=OPENED)
    shop.roll_back("atomic")
    assert record_of(shop.view, "shop").settings == PRIVATE


@pytest.mark.parametrize("kind", ["stack", "atomic"])
@pytest.mark.parametrize(("good", "bad"), [(2, 1), (0, 2), (1, 2)])
def test_a_rollback_brings_a_volumes_replicas_back_and_never_ends_them(kind, good, bad):
    volume = VolumeSpec(name="data", labels=SHOP)
    shop = Shop(volumes=(replace(volume, copies=good),))
    shop.deploy(with_container(GOOD, image="a:2"), volumes=(replace(volume, copies=bad),))
    shop.roll_back(kind)
    assert shop.view.by_name(Volume, "data").spec.copies == 2
