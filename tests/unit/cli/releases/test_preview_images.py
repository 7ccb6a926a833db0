"""A preview cannot use production's build, whatever it calls that image."""

import pytest

from tests.unit.previews import PREVIEWS, deploy_preview, running_with_domains
from tests.unit.stack_releases import service, write

DIGEST, IMAGE_ID = f"sha256:{'1' * 64}", "2" * 64
OWN_NAME = f"shop--a_web:latest@{DIGEST}"


def store_build(manager, reference, *names):
    """Make the nodes find production's build under a reference."""
    manager.played.answers["image.identify"] = {reference: [*names, DIGEST]}


@pytest.fixture
def manager(tmp_path, project):
    with running_with_domains(tmp_path / "run") as manager:
        manager.played.answers["image.build"] = {"id": IMAGE_ID, "digests": {"app:latest": DIGEST}}
        web = service(image="app", build={"dockerfile_inline": "FROM scratch"})
        write(project, {"web": web}, name="shop", **PREVIEWS)
        manager("deploy")
        yield manager


@pytest.mark.parametrize(
    ("reference", "attributes"),
    [
        (IMAGE_ID, {"image": IMAGE_ID}),
        (OWN_NAME, {"image": OWN_NAME}),
        ("other:1", {"image": "db", "volumes": [{"type": "image", "source": "other:1", "target": "/app"}]}),
        (IMAGE_ID[:12], {"image": "db", "pre_start": [{"image": IMAGE_ID[:12], "command": ["true"]}]}),
    ],
    ids=["id", "digest", "mount", "hook"],
)
def test_a_deploy_of_productions_build_is_refused(manager, project, reference, attributes):
    store_build(manager, reference, "localhost/other:1")
    write(project, {"web": service(**attributes)}, name="shop", **PREVIEWS)
    result = deploy_preview(manager, "a", "-d", "--resolve-image", "never", code=5)
    assert "would use production's build" in result.stderr


def test_an_equal_build_of_the_preview_runs_only_under_its_own_name(manager, project):
    store_build(manager, OWN_NAME, "localhost/shop--a_web:latest")
    write(project, {"web": service(image=OWN_NAME)}, name="shop", **PREVIEWS)
    deploy_preview(manager, "a", "-d")
    store_build(manager, OWN_NAME)  # a later build has taken the name
    manager("service", "update", "-d", "--force", "shop--a_web")
    store_build(manager, IMAGE_ID)
    result = manager(
        "service", "update", "-d", "--no-resolve-image", "--image", IMAGE_ID, "shop--a_web", code=1
    )
    assert "would use production's build" in result.stderr
