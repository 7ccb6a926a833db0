"""What a node reports about a path that a bind mount names."""

import pytest

from pyswarm.host.path_status import path_status


@pytest.mark.parametrize(
    ("names", "has_content"),
    [([], False), ([".gitkeep"], False), ([".gitignore", ".DS_Store"], False), ([".gitkeep", "a.png"], True)],
)
def test_placeholder_files_are_no_content(tmp_path, names, has_content):
    for name in names:
        (tmp_path / name).touch()
    assert path_status(str(tmp_path))["has_content"] is has_content
