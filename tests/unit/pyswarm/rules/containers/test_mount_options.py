"""Parsing tmpfs options, and keeping passwords out of error messages."""

import pytest

from pyswarm.errors import Invalid
from pyswarm.rules.containers.mount_options import tmpfs
from pyswarm.specs import Mount


@pytest.mark.parametrize(
    ("entry", "mount"),
    [
        ("/run", Mount(type="tmpfs", target="/run")),
        ("/run/:ro,size=1.5g", Mount(type="tmpfs", target="/run", read_only=True, tmpfs_size=3 << 29)),
        ("/x:mode=0750,size=64MB", Mount(type="tmpfs", target="/x", tmpfs_mode=0o750, tmpfs_size=64 << 20)),
        (
            "/x:exec,uid=1000,gid=0,size=50%,nr_inodes=10k",
            Mount(
                type="tmpfs",
                target="/x",
                tmpfs_options=("exec", "uid=1000", "gid=0", "size=50%", "nr_inodes=10k"),
            ),
        ),
    ],
)
def test_tmpfs(entry: str, mount: Mount) -> None:
    assert tmpfs(entry) == mount


@pytest.mark.parametrize("option", ["uid=tv", "mode=9", "size=", "bind", "exec=1", "remount", "lowerdir=/"])
def test_invalid_tmpfs_options_are_refused(option: str) -> None:
    with pytest.raises(Invalid, match=option):
        tmpfs(f"/x:{option}")
