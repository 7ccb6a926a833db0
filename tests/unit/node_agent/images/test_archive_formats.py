"""The errors for files that cannot be loaded as an archive of images."""

import pytest

from node_agent.images.transfer import archive
from pyswarm.errors import Invalid


@pytest.mark.parametrize(
    ("start", "reason"), [(b"\x28\xb5\x2f\xfd", "zstd -dc"), (b"junk", "not an archive")]
)
def test_an_unreadable_archive_is_refused_in_one_line(tmp_path, start, reason):
    path = tmp_path / "images"
    path.write_bytes(start * 200)
    with pytest.raises(Invalid, match=reason) as refusal:
        archive.names(archive._decompress(path, tmp_path / "plain"))
    assert "\n" not in str(refusal.value)
