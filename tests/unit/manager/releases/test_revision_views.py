"""Every field of a stored revision has its place in one view."""

from types import SimpleNamespace

import pytest

from manager.releases.views import IDENTITY, RevisionOutcome, RevisionProgress, RevisionRequest, RevisionScope
from pyswarm.message import own_fields
from pyswarm.objects import StackRevision

VIEWS = (RevisionRequest, RevisionScope, RevisionProgress, RevisionOutcome)
NAMES = [field.name for field in own_fields(StackRevision)]


def test_each_field_is_identity_or_belongs_to_exactly_one_view():
    placed = [*IDENTITY, *(name for view in VIEWS for name in view.FIELDS)]
    assert sorted(placed) == sorted(NAMES), (
        "add a new field to one view's FIELDS in manager/releases/views.py"
    )


def marked(mark):
    """Return a revision in which each field has a value of its own."""
    return StackRevision(**{name: (f"{mark} {name}",) for name in NAMES})


@pytest.mark.parametrize("view", VIEWS)
def test_a_view_reads_only_its_own_fields(view):
    revision = marked("a")
    own = SimpleNamespace(**{name: getattr(revision, name) for name in view.FIELDS})
    assert view.of(own) == view.of(revision)


@pytest.mark.parametrize("view", [RevisionScope, RevisionProgress, RevisionOutcome])
def test_a_view_writes_each_attribute_back_to_its_own_field(view):
    source, target = marked("a"), marked("b")
    stored = view.of(source).stored_in(target)
    written = [name for name in NAMES if getattr(stored, name) != getattr(target, name)]
    assert set(written) <= set(view.FIELDS)
    assert view.of(stored) == view.of(source)
