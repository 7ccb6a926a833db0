"""What the commands say about data that stays behind, and about replaced bind sources."""

from node_agent.task.replaced_binds import replaced_sources
from pyswarm.api.node_commands import ReplacedBinds
from pyswarm.specs import Mount
from tests.unit.cli_manager import at_terminal
from tests.unit.stack_releases import service, specs, write


def deploy(swarm, project, mount, *flags, code=0):
    write(project, {"db": service(volumes=[mount])}, name="shop")
    return swarm("stack", "deploy", *flags, code=code).stderr


def test_every_report_names_the_volume_of_a_renamed_directory(swarm, project):
    remedy = "`pyswarm volume copy shop_bind-data shop_bind-pg`"
    accept = ("--accept", "data-left-in-volume")
    deploy(swarm, project, "./data:/db")
    assert remedy in deploy(swarm, project, "./pg:/db", "--dry-run", *accept)
    assert "data-left-in-volume: " in deploy(swarm, project, "./pg:/db", code=4)
    output = deploy(swarm, project, "./pg:/db", *accept)
    assert output.count(remedy) == 1 and remedy in output.splitlines()[-1]
    assert remedy in " ".join(swarm("why", "shop_db").stdout.split())
    assert "stays in volume shop_bind-pg" in swarm("stack", "rollback", "shop").stderr
    assert (
        "stays in volume shop_bind-data" in swarm("service", "update", "--mount-rm", "/db", "shop_db").stderr
    )


def test_declining_changes_nothing(swarm, project, monkeypatch):
    at_terminal(monkeypatch)
    deploy(swarm, project, "./data:/db")
    before = specs(swarm)
    deploy(swarm, project, "./pg:/db", code=None)
    assert specs(swarm) == before
    deploy(swarm, project, "./pg:/db", "--yes")
    assert specs(swarm) != before


def test_a_deploy_names_a_replaced_file_only_if_the_container_stays(swarm, project):
    deploy(swarm, project, "/srv/a.conf:/a.conf:ro")
    swarm.played.answers[ReplacedBinds.verb] = ["/srv/a.conf"]
    assert "shop_db still has the old /srv/a.conf" in deploy(swarm, project, "/srv/a.conf:/a.conf:ro")
    write(project, {"db": service(volumes=["/srv/a.conf:/a.conf:ro"], environment=["HANG=1"])}, name="shop")
    assert "still has the old" not in swarm("stack", "deploy", "--detach").stderr


def test_a_source_counts_as_replaced_only_if_it_is_another_file(tmp_path):
    source = tmp_path / "source"
    source.write_text("old")
    (tmp_path / "mounted").hardlink_to(source)
    mounts = [Mount(type="bind", source=str(source), target="/mounted")]
    source.write_text("edited")
    assert replaced_sources(tmp_path, mounts) == []
    source.unlink()
    source.write_text("new")
    assert replaced_sources(tmp_path, mounts) == [str(source)]
