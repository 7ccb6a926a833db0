"""A project's secrets and configs: binds of their files for a client on its node, and otherwise stored copies."""

import json
from pathlib import Path

import pytest

from pyswarm.objects import Config, Secret
from pyswarm.specs import Mount
from tests.unit.cli.compose.shop_project import tasks


def container(shop, name="web"):
    return shop.objects(lambda view: view.service_named(f"shop_{name}")).spec.task.container


def stored(shop):
    return shop.objects(
        lambda view: sorted(each.spec.name for each in (*view.all(Secret), *view.all(Config)))
    )


def bind(source, target):
    return Mount(
        type="bind",
        source=str(Path(source).absolute()),
        target=target,
        read_only=True,
        bind_create_host_path=False,
    )


def write(web, **top):
    Path("compose.yml").write_text(
        json.dumps({"name": "shop", "services": {"web": {"image": "web", **web}}, **top})
    )


@pytest.fixture
def with_copies(shop, monkeypatch):
    """The project as a remote client creates it, and as release 0.8.0 did."""
    shop("compose", "down")
    with monkeypatch.context() as patch:
        patch.setattr("deployer.projects.scope.with_bound_files", lambda project, _: project)
        shop("compose", "up", "-d")
    return shop


@pytest.mark.parametrize(("kind", "target"), [("secrets", "/run/secrets/it"), ("configs", "/it")])
@pytest.mark.parametrize("size", [0, 5_000_000, None])
def test_any_file_or_directory_is_bound(shop, kind, target, size):
    if size is None:
        Path("source").mkdir()
    else:
        Path("source").write_bytes(bytes(size))
    write({kind: ["it"]}, **{kind: {"it": {"file": "source"}, "unused": {"file": "source"}}})
    shop("compose", "up", "-d")
    assert container(shop).mounts == (bind("source", target),)
    assert stored(shop) == []


def test_an_edit_recreates_nothing(shop):
    before = tasks(shop, "web").keys()
    Path("key").write_text("new")
    shop("compose", "up", "-d")
    assert tasks(shop, "web").keys() == before


def test_owner_and_mode_are_ignored_with_a_warning(shop):
    write(
        {"secrets": [{"source": "key", "target": "/etc/key", "uid": "7"}]}, secrets={"key": {"file": "key"}}
    )
    assert '"uid", "gid" and "mode" have no effect' in shop("compose", "up", "-d").stderr
    assert container(shop).mounts == (bind("key", "/etc/key"),)


def test_a_volume_keeps_its_target(shop):
    write({"secrets": ["key"], "volumes": ["./other:/run/secrets/key"]}, secrets={"key": {"file": "key"}})
    shop("compose", "up", "-d")
    assert [mount.source for mount in container(shop).mounts] == [str(Path("other").absolute())]


def test_volumes_from_shares_the_binds(shop, monkeypatch):
    monkeypatch.setenv("TOKEN", "value")
    services = {
        "web": {"secrets": [{"source": "key", "uid": "7"}, "token"], "configs": ["text"]},
        "side": {"volumes_from": ["web"]},
        "chained": {"volumes_from": ["side:rw"]},
        "own": {"volumes_from": ["web"], "secrets": [{"source": "token", "target": "key"}]},
    }
    project = {
        "name": "shop",
        "services": {name: {"image": "web", **service} for name, service in services.items()},
        "secrets": {"key": {"file": "key"}, "token": {"environment": "TOKEN"}},
        "configs": {"text": {"file": "key"}},
    }
    Path("compose.yml").write_text(json.dumps(project))
    assert shop("compose", "up", "-d").stderr.count("have no effect") == 1
    for name in ("web", "side", "chained"):
        assert container(shop, name).mounts == (bind("key", "/run/secrets/key"), bind("key", "/text"))
    assert container(shop, "side").secrets == ()
    assert container(shop, "own").mounts == (bind("key", "/text"),)


def test_what_only_the_cluster_can_provide_stays_stored(shop, monkeypatch):
    monkeypatch.setenv("TOKEN", "value")
    domain = {"host": "shop.example.com", "port": 80, "tls": "cluster", "basic_auth": "users"}
    Path("users").write_text("ann:$2y$05$" + "a" * 53)
    write(
        {"secrets": ["key", "token"], "configs": ["text", "template"], "x-pyswarm": {"domains": [domain]}},
        secrets={"key": {"file": "key"}, "token": {"environment": "TOKEN"}, "users": {"file": "users"}},
        configs={"text": {"content": "a"}, "template": {"file": "key", "template_driver": "golang"}},
    )
    for _ in range(2):
        shop("compose", "create")
        assert container(shop).mounts == (bind("key", "/run/secrets/key"),)
        assert stored(shop) == ["shop_template", "shop_text", "shop_token", "shop_users"]


def test_a_service_keeps_its_copies_until_it_is_removed(with_copies):
    shop, before = with_copies, tasks(with_copies, "web").keys()
    shop("compose", "up", "-d")
    assert tasks(shop, "web").keys() == before
    assert (container(shop).mounts, stored(shop)) == ((), ["shop_key"])
    shop("compose", "down")
    shop("compose", "up", "-d")
    assert (container(shop).mounts, stored(shop)) == ((bind("key", "/run/secrets/key"),), [])


def test_a_file_that_can_no_longer_be_stored_is_bound(with_copies):
    Path("key").write_text("")
    with_copies("compose", "up", "-d")
    assert container(with_copies).mounts == (bind("key", "/run/secrets/key"),)


@pytest.mark.parametrize(("command", "name"), [("run -d web", "-run-"), ("restart", "web")])
def test_an_edit_renews_a_copy(with_copies, command, name):
    Path("key").write_text("new")
    with_copies("compose", *command.split())
    (secret,) = {task.spec.container.secrets[0].source_name for task in tasks(with_copies, name).values()}
    assert secret.startswith("shop_key-")
