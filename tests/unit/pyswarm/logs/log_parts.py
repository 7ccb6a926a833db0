"""Reads logs one message per line, through the code that works on many lines at a time."""

from pyswarm.logs.batches import unpacked
from pyswarm.logs.ordering import in_batches, in_order, lines_of, whole


def whole_lines(messages):
    return unpacked(in_batches(whole(in_order(messages))))


def is_new(position, message):
    return position.select(lines_of(message) or message) is not None
