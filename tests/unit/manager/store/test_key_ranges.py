"""A leader of the previous release stops if its range of keys holds a kind that it does not know."""

import ast
import subprocess
import sys
import tarfile

import pytest

from manager.store.layout import Keys
from pyswarm.objects import KINDS
from tests.e2e.versions import PREVIOUS_CODE

DESCRIBE = """
from manager.store.layout import Keys
from pyswarm.objects import KINDS

keys = Keys("p")
print((keys.range(None), {kind: keys.object(kind, "id") for kind in KINDS}))
"""


def layout_of(code, directory):
    """Ask a release's own code for the range that its leader watches, and for a key of each kind."""
    with tarfile.open(code) as archive:
        for member in archive:
            if member.isfile() and member.name.startswith(("manager/", "pyswarm/")):
                (directory / member.name).parent.mkdir(parents=True, exist_ok=True)
                (directory / member.name).write_bytes(archive.extractfile(member).read())
    answer = subprocess.check_output([sys.executable, "-B", "-c", DESCRIBE], cwd=directory, text=True)
    return ast.literal_eval(answer)


def test_the_previous_release_finds_its_own_kinds_and_no_others(tmp_path):
    (start, end), released = layout_of(PREVIOUS_CODE, tmp_path)
    current = {kind: Keys("p").object(kind, "id") for kind in KINDS}
    assert released.items() <= current.items()
    assert {kind for kind, key in current.items() if start <= key < end} <= released.keys()


def test_the_leader_watches_every_kind_but_chunks():
    start, end = Keys("p").range(None)
    assert {kind for kind in KINDS if not start <= Keys("p").object(kind, "id") < end} == {"chunk"}


def test_a_kind_has_no_directory_by_default():
    with pytest.raises(KeyError):
        Keys("p").kind("new")
