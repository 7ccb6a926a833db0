"""No stack begins to write to another stack's data unasked, whatever kind of mount holds it."""

import pytest

from pyswarm.host.path_status import path_status
from tests.unit.stack_releases import QUICK, service, specs, write

RISK = "foreign-volume-written"
EXTERNAL = {"name": "shop_data", "external": True}


def device(path: str, kind: str = "none", o: str = "bind") -> dict:
    return {"driver_opts": {"type": kind, "o": o, "device": path}}


def write_web(project, source: str | dict, mode: str = "rw", **more) -> None:
    """`source` is a node's path, or a volume's declaration."""
    name, volumes = (source, {}) if isinstance(source, str) else ("data", {"data": source})
    write(project, {"web": service(volumes=[f"{name}:/data:{mode}"], **more)}, volumes=volumes)


def deploy(swarm, stack: str, *more: str, code: int = 0) -> str:
    return swarm("stack", "deploy", "-d", "-p", stack, *more, code=code).stderr


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({}, EXTERNAL),
        ("/srv/shop", "/srv/shop/"),
        ("/srv/shop", "/srv/shop/uploads"),
        ("/srv/shop", "/srv"),
        ("/srv/shop", device("/srv/shop")),
        (device("/srv/shop"), device("/srv/shop")),
        (device(":/shop", "nfs", "addr=nas.test,rw"), device("nas.test:/shop/uploads", "nfs4", "hard")),
        (device("//nas.test/shop", "cifs", "guest"), device("//nas.test/shop", "cifs", "guest")),
    ],
)
def test_a_share_is_refused_until_it_is_accepted_once(swarm, project, first, second):
    write_web(project, first)
    deploy(swarm, "shop")
    write_web(project, second)
    assert "the data of stack shop" in deploy(swarm, "staging", code=4)
    assert "staging_web" not in specs(swarm)
    deploy(swarm, "staging", "--accept", RISK)
    for stack, source in (("staging", second), ("shop", first)):
        write_web(project, source, environment=["A=1"])
        deploy(swarm, stack)


@pytest.mark.parametrize(
    ("first", "second", "more"),
    [
        ({}, {}, {}),
        ({}, EXTERNAL, {"mode": "ro"}),
        ("/srv/shop", "/srv/shop", {"mode": "ro"}),
        ("/srv/shop", "/srv/shop-staging", {}),
        ("/var/log", "/var/log", {}),
        ("/tmp/scratch", "/tmp/scratch", {}),
        ("/srv/app.sock", "/srv/app.sock", {}),
        ("/srv/shop", "/srv/shop", {"deploy": QUICK | {"placement": {"constraints": ["node.labels.a==b"]}}}),
        (device(":/shop", "nfs", "addr=nas.test"), device(":/shop", "nfs", "addr=other.test"), {}),
    ],
)
def test_other_mounts_pass(swarm, project, first, second, more):
    write_web(project, first)
    deploy(swarm, "shop")
    write_web(project, second, **more)
    deploy(swarm, "staging")


def test_a_renamed_stack_takes_over_an_external_volume(swarm, project):
    write_web(project, {})
    deploy(swarm, "shop")
    swarm("stack", "rm", "--detach=false", "shop")
    write_web(project, EXTERNAL)
    deploy(swarm, "store")


def test_a_share_outlasts_a_removal(swarm, project):
    write_web(project, "/srv/shop")
    deploy(swarm, "shop")
    deploy(swarm, "files", "--accept", RISK)
    swarm("stack", "rm", "--detach=false", "shop")
    deploy(swarm, "shop")


def test_single_services_are_checked_too(swarm, project):
    write_web(project, {})
    deploy(swarm, "shop")
    mount, create = "src=shop_data,dst=/data", ("service", "create", "-d", "--name", "tool")
    assert RISK in swarm(*create, "--mount", mount, service()["image"], code=1).stderr
    swarm(*create, service()["image"])
    assert RISK in swarm("service", "update", "-d", "--mount-add", mount, "tool", code=1).stderr
    swarm("service", "update", "-d", "--mount-add", mount, "--accept", RISK, "tool")
    swarm("service", "update", "-d", "--env-add", "A=1", "tool")


def test_a_relative_path_of_another_stack_becomes_a_volume(swarm, project):
    (project / "data").mkdir()
    (project / "data/app.db").write_bytes(b"SQLite format 3\0" + bytes(100))
    swarm.played.answers["path.probe"] = {str(project / "data"): path_status(str(project / "data"))}
    write_web(project, "./data")
    deploy(swarm, "shop")
    assert "another stack writes to" in deploy(swarm, "staging")
    deploy(swarm, "shop")
    deploy(swarm, "staging")
    mounts = {name: spec.task.container.mounts[0] for name, spec in specs(swarm).items()}
    assert (mounts["shop_web"].type, mounts["staging_web"].source) == ("bind", "staging_bind-data")
