"""Turns the verdicts of `pyswarm.diagnosis` into alarms, with a module for each kind of object. Does no I/O.

The verdict decides whether an object is unwell. These modules choose the title and the grace period, and leave out
what is planned or has another message. A cause that they do not know gets a general title."""
