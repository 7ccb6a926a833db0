"""Every field of a stored revision has its place in one view."""

from types import SimpleNamespace

import pytest

from manager.releases.views import RevisionOutcome, RevisionProgress, RevisionRequest, RevisionScope
from pyswarm.objects import StackRevision
from pyswarm.plumbing.message import own_fields

IDENTITY = ("id", "meta", "stack", "number", "phrases")  # `phrases` has the references of texts in all views
FIELDS = {
    RevisionRequest: (
        *("author", "author_id", "trigger", "restores", "automatic", "from_watch"),
        *("restored_to", "older_files"),
        *("atomic", "timeout", "min_wait", "start"),
        *("commit", "commit_author", "message", "live_commit", "headlines"),
        *("image_changes", "settings_hashes", "update_warnings", "new_warnings", "update_obstacles"),
        *(
            "content",
            "digest",
            "has_sources",
            "has_trimmed_sources",
            "declared_replicas",
            "declared_names",
            "images",
            "files",
            "bundles",
            "build_sources",
        ),
        *("build_node", "protection_digest", "steps", "keeps_secrets", "skipped_steps", "accepted_risks"),
    ),
    RevisionScope: ("services", "excused", "changed", "created", "rescaled", "guard", "working_routes"),
    RevisionProgress: (
        *("state", "started_at", "applied_at", "finished_at"),
        *("pre_deploy", "job", "started_early", "not_started", "log", "checkpoint"),
    ),
    RevisionOutcome: (
        *("reason", "output", "rolled_back_by", "rollback_refusal", "worked", "reported"),
        "missed_attempts",
    ),
}
NAMES = [field.name for field in own_fields(StackRevision)]


def test_each_field_is_identity_or_belongs_to_exactly_one_view():
    placed = [*IDENTITY, *(name for view in FIELDS for name in FIELDS[view])]
    assert sorted(placed) == sorted(NAMES), "add a new field to one view in FIELDS"


def marked(mark):
    """Return a revision in which each field has a value of its own."""
    return StackRevision(**{name: (f"{mark} {name}",) for name in NAMES})


@pytest.mark.parametrize("view", FIELDS)
def test_a_view_reads_only_its_own_fields(view):
    revision = marked("a")
    own = SimpleNamespace(**{name: getattr(revision, name) for name in FIELDS[view]})
    assert view.of(own) == view.of(revision)


@pytest.mark.parametrize("view", [RevisionScope, RevisionProgress, RevisionOutcome])
def test_a_view_writes_each_attribute_back_to_its_own_field(view):
    source, target = marked("a"), marked("b")
    stored = view.of(source).stored_in(target)
    written = [name for name in NAMES if getattr(stored, name) != getattr(target, name)]
    assert set(written) <= set(FIELDS[view])
    assert view.of(stored) == view.of(source)
