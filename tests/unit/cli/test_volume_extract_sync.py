"""`volume extract` names its result only once that is on the disk."""

import pytest

from cli.commands import volume_extract
from pyswarm.host import durable


@pytest.mark.parametrize("directory", [False, True])
def test_the_content_is_synced_before_the_rename(tmp_path, monkeypatch, directory):
    result, target = tmp_path / "result", tmp_path / "target"
    file = result / "sub/file" if directory else result
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("data")
    early = set()
    monkeypatch.setattr(durable, "sync", lambda path: target.exists() or early.add(path))
    volume_extract._publish(result, target, {"directory": directory, "mode": 0o700, "modified": 1.0})
    assert early == ({result, file.parent, file} if directory else {file})
