"""Plans name images by their commits or short ids."""

import pytest

from compose.plan import Change, FieldChange, StackPlan
from compose.short_digests import with_short_digests
from pyswarm.objects import StackRevision
from tests.unit.stack_releases import pinned

HISTORY = (
    StackRevision(id="1", commit="a" * 40, images=(pinned(1),)),
    StackRevision(id="2", commit="b" * 40, images=(pinned(1), pinned(2))),
    StackRevision(id="3", commit="b" * 40, images=(pinned(3),)),
    StackRevision(id="4", commit="b" * 40, images=(pinned(4),), trigger="image"),
)


@pytest.mark.parametrize(
    ("path", "old", "new", "expected"),
    [
        ("image", pinned(2), pinned(1), ("app:latest (commit bbbbbbb)", "app:latest (commit aaaaaaa)")),
        ("image", pinned(2), pinned(3), ("app:latest@222222222222", "app:latest@333333333333")),
        ("image", pinned(1), pinned(4), ("app:latest (commit aaaaaaa)", "app:latest@444444444444")),
        ("mounts./site", None, {"source": "5" * 64}, (None, {"source": "5" * 12})),
        ("env.KEY", "5" * 64, pinned(1), ("5" * 64, pinned(1))),
    ],
)
def test_digests_are_shortened_as_far_as_the_change_stays_visible(path, old, new, expected):
    field = FieldChange(path=f"task.container.{path}", old=old, new=new)
    change = Change(action="update", kind="service", name="shop_web", fields=(field,))
    plan = with_short_digests(StackPlan(stack="shop", waves=((change,),), changes=(change,)), HISTORY)
    (shortened,) = plan.changes[0].fields
    assert (shortened.old, shortened.new) == expected
    assert plan.waves == (plan.changes,)
