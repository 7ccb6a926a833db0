"""An agent treats a bundle as untrusted input."""

from pathlib import Path

import pytest

from node_agent.bundles.unpacking import unpack
from pyswarm.errors import Invalid
from pyswarm.rules.bundles import names as bundle_names
from pyswarm.rules.bundles.bundle_format import MAX_CHUNK, Part, chunk_id, decode, digest_of, encode


def file(name: str, size: int = 1) -> Part:
    return Part(name, "file", 0o644, 0, size, digest_of(bytes(size)))


LINK = Part("link", "symlink", 0o777, target="..")
MALFORMED = {
    "parent": [file("../outside")],
    "absolute": [file("/")],
    "null byte": [file("a\0")],
    "lone surrogate": [file("\ud800")],
    "below a link": [LINK, file("link/outside")],
    "through a link": [LINK._replace(target="../outside"), file("link")],
    "directory over a link": [LINK, Part("link", "directory", 0o755)],
    "setuid": [file("a")._replace(mode=0o4755)],
    "device": [Part("a", "device", 0o644)],
    "wrong type": [file("a")._replace(mode="644")],
    "wrong digest": [file("a")._replace(digest="0" * 64)],
    "hole": [file("a")._replace(offset=1 << 40)],
    "repeated": [file("a"), file("a")],
    "large chunk": [file("a", MAX_CHUNK)],
    "many files": [file(name) for name in "abcd"],
}


@pytest.mark.parametrize("parts", MALFORMED.values(), ids=MALFORMED)
def test_a_malformed_bundle_is_refused(parts: list[Part], tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(bundle_names, "MAX_FILES", 3)
    chunk = encode(parts, (bytes(part.size) for part in parts))
    with pytest.raises(Invalid):
        unpack(decode(chunk_id(parts), chunk), tmp_path / "root")
    assert not (tmp_path / "outside").exists()
