"""What belongs to a stack, and which kind it is."""

import pytest

from manager.core.state import State
from pyswarm.docker.labels import project_of
from pyswarm.identity.stack_kinds import FILES, GIT, PREVIEW
from pyswarm.identity.stack_names import shared_name, stack_labels, stack_of
from pyswarm.objects import GitSource, Object, Preview, StackPreviews, StackVariables, Task, Volume
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import PROJECT_LABEL, ContainerSpec, TaskSpec, VolumeSpec


def load_state(*objects: Object) -> State:
    state = State(SeededIds())
    state.load(objects, 1)
    return state


def volume_in(stack: str) -> Volume:
    return Volume(id="data", spec=VolumeSpec(name="shop_data", labels=stack_labels(stack)))


@pytest.mark.parametrize(
    ("name", "kind", "owner"),
    [("shop", GIT, "shop"), ("shop--login", PREVIEW, "shop"), ("shop--other", FILES, "shop--other")],
)
def test_records_decide_the_kind_and_the_owner(name, kind, owner):
    previews = StackPreviews(id="shop", previews=(Preview(stack="shop--login", of="shop"),))
    stack = load_state(previews, GitSource(id="shop"), GitSource(id="shop--login")).view.stack(name)
    assert (stack.kind, stack.owner) == (kind, owner)


def test_members_follow_their_label_through_a_transaction():
    state = load_state(volume_in("shop"))
    shop, blog = state.view.stack("shop"), state.view.stack("blog")
    state.stage("volume", "data", volume_in("blog"))
    assert (shop.members(Volume), blog.members(Volume)) == ([], [volume_in("blog")])
    state.rollback()
    assert (shop.members(Volume), blog.members(Volume)) == ([volume_in("shop")], [])


def test_the_objects_outside_stacks_are_not_a_stack():
    state = load_state(volume_in(""), Volume(id="loose", spec=VolumeSpec(name="loose")))
    assert state.view.stack("").members(Volume) == []


def test_a_containers_labels_put_it_in_no_stack():
    container = ContainerSpec(image="app", labels={PROJECT_LABEL: "shop", **stack_labels("shop")})
    task = Task(id="task", spec=TaskSpec(container=container))
    assert (stack_of(task), project_of(task)) == ("", "shop")


def test_the_variables_of_previews_belong_to_their_original():
    assert stack_of(StackVariables(id=shared_name("shop"))) == "shop"
