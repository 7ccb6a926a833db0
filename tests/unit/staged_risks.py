"""Finds the risks of a change to a view's objects, and leaves the view as it is."""

from manager import risks
from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.core.state import State
from pyswarm.plumbing.clock import RandomIds


def risks_of(objects, change, now=0.0):
    state = State(RandomIds())
    state.load(list(objects), 1)
    tx = Transaction(state, now)
    change(tx)
    return risks.find(Staged(tx, factory=None))
