"""The version of pyswarm that this machine has: what it is, how another one takes its place, and comes out of it again.

Whatever replaces the program cannot be part of what is replaced: this folder needs nothing but Python's own library,
and `standalone` makes one file of it that runs by itself, on nodes of earlier versions too.
"""

from __future__ import annotations
