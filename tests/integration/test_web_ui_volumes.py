"""The web UI's Volumes view in a browser."""

from dataclasses import replace

from playwright.sync_api import expect

from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Cluster, GroupMembership, Service, Volume, VolumeMove, VolumeOwner
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.rules.volumes.volume_owners import inherited_volume
from pyswarm.specs import (
    STACK_LABEL,
    BackupSpec,
    ContainerSpec,
    EndpointSpec,
    Mount,
    PortConfig,
    ServiceSpec,
    TaskSpec,
    VolumeSource,
    VolumeSpec,
)
from tests.e2e.browser import check, open_web_ui
from tests.integration.sample_cluster import NODES
from tests.integration.web_pages import press, visit
from tests.unit.cli_manager import CliManager

HOME = NODES[0]
OBJECTS = (
    Cluster(id="c"),
    HOME,
    Volume(id="v", spec=VolumeSpec(name="data", backup=BackupSpec(to="/b", secret="s")), node_id=HOME.id),
    Volume(id="w", spec=VolumeSpec(name="cache"), node_id=HOME.id),
)


def test_a_move_shows_its_bytes_and_rate(tmp_path_factory):
    moving = Volume(
        id="m", spec=VolumeSpec(name="m"), node_id=NODES[1].id, move=VolumeMove(to=HOME.id, group="m")
    )
    with (
        CliManager(tmp_path_factory.mktemp("manager"), objects=(*OBJECTS, NODES[1], moving)) as manager,
        open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page,
    ):
        manager.played.answers["volume.copies"] = []
        manager.played.answers["volume.progress"] = {"phase": "", "done": 500, "total": 0}
        visit(page, "/volumes")
        expect(page.get_by_text("500 B, 0 B/s")).to_be_visible(timeout=30_000)


def test_back_up_now_reports_the_outcome(tmp_path_factory):
    with (
        CliManager(tmp_path_factory.mktemp("manager"), objects=OBJECTS) as manager,
        open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page,
    ):
        manager.played.answers["volume.copies"] = []
        visit(page, "/volumes")
        press(page, "Back up now")  # the only one: `cache` has no destination
        asked = manager.wait_for(lambda view: view.get(Volume, "v").backups.asked or None)
        expect(page.get_by_role("progressbar")).to_be_visible()
        assert "Backed up" not in page.get_by_role("dialog").inner_text()
        volume = manager.objects(lambda view: view.get(Volume, "v"))
        manager.note(volume, backups=replace(volume.backups, tried=asked, at=asked, snapshot="abc"))
        expect(page.get_by_role("dialog")).to_contain_text("Backed up data.")
        check(page, "back-up-now")


def member(name, *ports, **container):
    task = TaskSpec(container=ContainerSpec(image="app", **container))
    spec = ServiceSpec(
        name=f"iot_{name}",
        labels={STACK_LABEL: "iot", DEFAULTS_LABEL: "compose"},
        task=task,
        endpoint=EndpointSpec(ports=ports),
    )
    return Service(id=name, spec=spec)


def anonymous(name, *sharers):
    owner = VolumeOwner(service="iot_red", replica="1", path=f"/{name}")
    sharers = tuple(GroupMembership(stack="iot", service=sharer) for sharer in sharers)
    return replace(inherited_volume(name, "iot", owner), id=name, node_id=HOME.id, memberships=sharers)


def test_a_stack_with_anonymous_volumes_and_a_bound_file(tmp_path_factory):
    settings = VolumeSpec(name="iot_bind-red.conf", per_node=True, labels={UNTIL_CHANGED_LABEL: "true"})
    mounts = (Mount(source=settings.name, target="/red.conf"), Mount(source="cache", target="/covered"))
    objects = (
        *OBJECTS,
        member("red", PortConfig(target_port=1880, published_port=1880), mounts=mounts),
        member("export", volume_sources=(VolumeSource(service="iot_red"),)),
        anonymous("flows", "iot_export"),
        anonymous("covered"),
        Volume(id="settings", spec=settings),
    )
    with (
        CliManager(tmp_path_factory.mktemp("manager"), objects=objects) as manager,
        open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path_factory.mktemp("browser")) as page,
    ):

        def cell(volume, column):
            return page.get_by_role("row").filter(has_text=volume).locator(f"[data-label='{column}']")

        manager.played.answers["volume.copies"] = []
        visit(page, "/volumes")
        expect(cell("iot_red:/flows", "Used by").get_by_role("link")).to_have_text(["iot_export", "iot_red"])
        expect(cell("iot_red:/covered", "Used by")).to_have_text("")
        expect(cell(settings.name, "Backup")).to_have_text("in the project")
        check(page, "anonymous-volumes")
        visit(page, "/stacks/iot")
        expect(page.locator("a[href^='http://'][href$=':1880']").first).to_be_visible()
        check(page, "port-link")
