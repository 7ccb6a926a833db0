"""Leaving something out ends no protection. An explicit value does."""

import pytest

from pyswarm.objects import Secret, Volume
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, specs, write

BACKUP = {"to": "/backups", "secret": "restic", "every": "1h", "keep": {"daily": 7, "weekly": 4}}
SETTINGS = {"copies": 2, "failover": "1m", "before": ["dump"], "backup": BACKUP}
SECRETS = {"restic": "RESTIC_PASSWORD=x", "staff": "ann:$2y$05$" + "a" * 53}


@pytest.fixture
def swarm(tmp_path):
    with running_with_domains(tmp_path / "run") as swarm:
        swarm.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {}, "Os": "linux"}
        yield swarm


def write_shop(project, domain=None, volume=None, secrets=()):
    for name in secrets:
        (project / name).write_text(SECRETS[name])
    domains = [{"host": "a.test", "port": 80, **(domain or {})}]
    web = service(volumes=["data:/data"], **{"x-pyswarm": {"domains": domains}})
    top = {"volumes": {"data": {"x-pyswarm": volume or {}}}, "secrets": {n: {"file": n} for n in secrets}}
    write(project, {"web": web}, name="shop", **top)


def read_route(swarm):
    return specs(swarm)["shop_web"].domains[0]


def read_volume(swarm):
    return swarm.objects(lambda view: view.by_name(Volume, "shop_data").spec)


def test_an_older_file_changes_nothing_and_explicit_values_end_everything(swarm, project):
    write_shop(project, {"basic_auth": "staff", "allow": "192.0.2.1"}, SETTINGS, SECRETS)
    swarm("stack", "deploy", "-d")
    route, volume = read_route(swarm), read_volume(swarm)

    write_shop(project)
    assert "nothing to do" in swarm("stack", "plan", "--prune").stdout
    said = swarm("stack", "deploy", "-d", "--prune").stderr
    for value in ("allow: []", "basic_auth: false", "copies: 1", "backup: false", "before: []"):
        assert said.count(f"`{value}`") == 1
    assert (read_route(swarm), read_volume(swarm)) == (route, volume)
    assert len(swarm.objects(lambda view: list(view.all(Secret)))) == len(SECRETS)

    write_shop(project, {"basic_auth": False, "allow": []}, {"copies": 1, "before": [], "backup": False})
    printed = swarm("stack", "config").stdout
    (project / "compose.yml").write_text(printed)
    assert "makes it public" in swarm("stack", "deploy", "-d").stderr
    route, volume = read_route(swarm), read_volume(swarm)
    assert not (route.allow or route.basic_auth or volume.backup or volume.before or volume.failover)
    assert volume.copies == 1
    assert "nothing to do" in swarm("stack", "plan").stdout


def test_the_parts_of_a_backup_setting_stay(swarm, project):
    def deploy(**backup):
        write_shop(project, volume={"backup": BACKUP | backup}, secrets=["restic"])
        swarm("stack", "deploy", "-d", "--accept", "retention-shortened")
        stored = read_volume(swarm).backup
        return stored.every, stored.keep

    deploy()
    write_shop(project, volume={"backup": {"to": "/backups", "secret": "restic", "keep": {"daily": 7}}})
    said = swarm("stack", "deploy", "-d").stderr
    assert "`every: 0s`" in said and "`weekly: 0`" in said
    assert (read_volume(swarm).backup.every, read_volume(swarm).backup.keep["weekly"]) == (3600, "4")
    assert deploy(every="0s", keep={"daily": 7, "weekly": 0}) == (0, {"daily": "7"})
    write_shop(project, volume={"backup": True})
    swarm("stack", "deploy", "-d")
    assert read_volume(swarm).backup is None


def test_point_in_time_recovery_ends_only_by_name_and_with_consent(swarm, project):
    def deploy(*flags, code=0, **backup):
        write_shop(project, volume={"backup": BACKUP | backup}, secrets=["restic"])
        said = swarm("stack", "deploy", "-d", *flags, code=code).stderr
        return read_volume(swarm).backup.point_in_time / 86_400, said

    assert deploy(point_in_time=True)[0] == 7
    assert deploy(point_in_time="14d")[0] == 14
    days, said = deploy()
    assert days == 14 and "`point_in_time: false`" in said
    days, said = deploy(point_in_time=False, code=4)
    assert days == 14 and "no longer be restored to the second" in said
    assert deploy("--accept", "retention-shortened", point_in_time=False)[0] == 0


@pytest.mark.parametrize("deploy", ["stack deploy -d", "compose up -d"])
@pytest.mark.parametrize("in_file", [{}, {"allow": []}, {"allow": "192.0.2.0/24"}])
def test_unchanged_files_keep_what_an_update_has_added(swarm, project, deploy, in_file):
    write_shop(project, in_file, {"backup": False})
    swarm(*deploy.split())
    swarm("service", "update", "-d", "--domain-add", "a.test,port=80,allow=192.0.2.1", "shop_web")
    swarm("service", "update", "-d", "--domain-add", "a.test/x,port=80,allow=::1", "shop_web")
    swarm("volume", "update", "--label-add", "pyswarm.backup=true", "shop_data")
    before = specs(swarm)["shop_web"].domains, read_volume(swarm)
    for _ in range(2):
        assert "a.test keeps its" in swarm(*deploy.split()).stderr
        assert (specs(swarm)["shop_web"].domains, read_volume(swarm)) == before


@pytest.mark.parametrize(
    ("command", "keeps"),
    [
        ("service update -d --domain-add a.test,port=81 shop_web", True),
        ("service rollback -d shop_web", True),
        ("stack rollback -d shop", True),
        ("service update -d --domain-add a.test,allow=false shop_web", False),
    ],
)
def test_a_command_ends_a_guard_only_by_name(swarm, project, command, keeps):
    for domain in ({}, {"allow": "192.0.2.1"}):
        write_shop(project, domain)
        swarm("stack", "deploy")
    said = swarm(*command.split()).stderr
    assert bool(read_route(swarm).allow) == keeps
    assert said.count("a.test keeps its `allow`") == keeps
