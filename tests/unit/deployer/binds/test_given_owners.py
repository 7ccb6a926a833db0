"""Which owners and modes `stack deploy` sends, against a real manager."""

import os
import shutil

import pytest

from deployer.binds import owners
from pyswarm.specs import FileOwner
from tests.unit.deployer.binds.bind_projects import bind, create, deploy, mounts
from tests.unit.stack_releases import service, specs, write

pytestmark = pytest.mark.root


def give(path, uid, gid, mode):
    os.chown(path, uid, gid)
    path.chmod(mode)


def test_only_owners_other_than_the_projects_travel_and_the_bundle_stays(swarm, project):
    create(project, "site/a", "site/lib/b", "site/lib/c")
    (project / "data").mkdir(0o700)
    bind(project, web=["./site:/site:ro", "./data:/data"])
    deploy(swarm)
    first = mounts(swarm)
    for path in (project, *project.rglob("*")):
        os.chown(path, 1000, 1000)
    assert "is up to date" in deploy(swarm)
    for name in ("site/lib", "site/lib/b"):
        os.chown(project / name, 33, 34)
    (project / "data").chmod(0o3777)
    deploy(swarm)
    site, data = mounts(swarm)["/site"], mounts(swarm)["/data"]
    assert site.owners == (FileOwner(name="lib", uid=33, gid=34), FileOwner(name="lib/c"))
    assert (site.bundle, data.owners, data.directory_mode) == (first["/site"].bundle, (), 0o777)
    shutil.rmtree(project / "site")
    (project / "data").chmod(0o755)
    assert "is up to date" in deploy(swarm)


@pytest.mark.parametrize(
    ("file", "settings", "expected"),
    [
        ((999, 998, 0o600), {}, ("999", "998", 0o600)),
        ((1000, 998, 0o640), {}, ("0", "998", 0o640)),
        ((1000, 998, 0o600), {}, ("0", "0", 0o444)),
        ((1000, 1000, 0o600), {}, ("0", "0", 0o444)),
        ((999, 998, 0o600), {"mode": 0o444}, ("0", "0", 0o444)),
    ],
)
def test_a_secret_is_private_only_if_its_file_was_given_away(swarm, project, file, settings, expected):
    create(project, "key")
    os.chown(project, 1000, 1000)
    give(project / "key", *file)
    write(project, {"db": service(secrets=[{"source": "key", **settings}])}, secrets={"key": {"file": "key"}})
    deploy(swarm)
    (secret,) = specs(swarm)["shop_db"].task.container.secrets
    assert (secret.uid, secret.gid, secret.mode) == expected


def test_a_service_from_an_earlier_release_adopts_owners_with_its_next_change(swarm, project, monkeypatch):
    create(project, "site/a")
    give(project / "site", 33, 33, 0o755)
    bind(project, web=["./site:/site"])
    with monkeypatch.context() as earlier:
        earlier.setattr(owners.Owners, "applied", lambda self, specs, running: specs)
        deploy(swarm)
    output = deploy(swarm)
    assert "is up to date" in output and "shop_web gets your files' owners" in output
    create(project, "site/a", text="edited")
    deploy(swarm)
    assert mounts(swarm)["/site"].owners[0] == FileOwner(uid=33, gid=33)


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ((0, 0, 0o700), ("0", "0", 0o555)),
        ((0, 0, 0o600), ("0", "0", 0o444)),
        ((9, 8, 0o600), ("9", "8", 0o600)),
    ],
)
def test_a_config_follows_its_file(swarm, project, file, expected):
    create(project, "run")
    give(project / "run", *file)
    write(project, {"db": service(configs=["run"])}, configs={"run": {"file": "run"}})
    deploy(swarm)
    (config,) = specs(swarm)["shop_db"].task.container.configs
    assert (config.uid, config.gid, config.mode) == expected
