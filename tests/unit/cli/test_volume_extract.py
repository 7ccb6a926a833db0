"""`volume extract` takes paths as the volume's containers see them."""

from pathlib import PurePosixPath

import pytest

from deployer.binds.deployed import content_path
from pyswarm.objects import Volume
from pyswarm.rules.bundles.names import PATH_LABEL, stored_path
from pyswarm.specs import VolumeSpec


@pytest.mark.parametrize(
    ("path", "in_project"),
    [("a/b", "./data/a/b"), ("/a", "./data/a"), ("", "./data"), (".", "./data"), ("/", "./data")],
)
def test_a_path_is_relative_to_the_project_directory(path, in_project):
    volume = Volume(id="v", spec=VolumeSpec(name="site_bind-data", labels={PATH_LABEL: "./data"}))
    assert PurePosixPath(stored_path(volume.spec.labels, path)) == PurePosixPath(
        content_path(in_project, "./data")
    )


def test_a_path_in_a_named_volume_is_relative_to_its_root():
    volume = Volume(id="v", spec=VolumeSpec(name="data"))
    assert [stored_path(volume.spec.labels, path) for path in ("a/b", "")] == ["a/b", "/"]
