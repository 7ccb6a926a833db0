"""Makes a plan readable: replaces its digests with commits or short ids. Does no I/O."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from compose.plan import FieldChange, StackPlan
from pyswarm.objects import StackRevision
from pyswarm.rules.stacks.revisions import short_commit

_DIGEST = re.compile(r"(?:sha256:)?\b([0-9a-f]{12})[0-9a-f]{52}\b")
_IMAGE = "task.container.image"
_FIELDS_WITH_DIGESTS = (_IMAGE, "task.container.mounts", "labels.com.docker.stack.image")


def with_short_digests(plan: StackPlan, history: Sequence[StackRevision]) -> StackPlan:
    """Name each image by the commit that first deployed it in `history` (oldest first), or else by its short id."""
    commits = {
        image: short_commit(revision) if revision.trigger in ("deploy", "git") else ""
        for revision in reversed(history)
        for image in revision.images
    }

    return plan.map_fields(lambda field: _shorten_field(field, commits))


def _shorten_field(field: FieldChange, commits: Mapping[str, str]) -> FieldChange:
    """Return the most readable form in which the two values still differ. One commit can be built twice."""
    if field.path.startswith(_FIELDS_WITH_DIGESTS):
        for known in (commits, dict[str, str]()):
            old, new = _shorten_value(field.old, known), _shorten_value(field.new, known)
            if old != new:
                return replace(field, old=old, new=new)
    return field


def _shorten_value(value: object, commits: Mapping[str, str]) -> object:
    if isinstance(value, str) and "@" in value and commits.get(value):
        return f"{value.partition('@')[0]} (commit {commits[value]})"
    return json.loads(_DIGEST.sub(r"\1", json.dumps(value)))
