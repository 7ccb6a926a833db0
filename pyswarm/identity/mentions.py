"""Mentions objects in messages, so that only those who may see an object read about it. Does no I/O."""

from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Node, Object, Reference, Task, kind_of, unique_name
from pyswarm.status.phrases import Phrase, refer


def display_name(obj: Object) -> str:
    """Return the name by which users know the object."""
    if isinstance(obj, Node):
        return obj.spec.name or obj.description.hostname
    if isinstance(obj, Task):
        return f"{obj.service_name}.{obj.slot or obj.node_id}"
    return unique_name(obj) or obj.id


def mention(obj: Object, text: str | None = None) -> Phrase:
    """Return the object's name, or another `text` that reveals it, such as its path or constraint."""
    return about(display_name(obj) if text is None else text, obj)


def about(text: str, *objects: Object) -> Phrase:
    """Return a text that may reveal any of the objects, such as a node's error in work on them."""
    return refer(text, (Reference(kind=kind_of(obj), id=obj.id, stack=stack_of(obj)) for obj in objects))


def mention_stack(stack: str, text: str | None = None) -> Phrase:
    """Return the stack's name, or another `text` for only its viewers. "" stands for objects outside stacks."""
    return refer(stack if text is None else text, [Reference(stack=stack)])
