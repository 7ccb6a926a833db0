"""A leader of an earlier release stops if its range of keys holds a kind that it does not know."""

import pytest

from manager.store.layout import Keys
from pyswarm.objects import KINDS

IN_0_2 = {"cluster", "node", "service", "task", "network", "volume", "secret", "config"}
IN_0_3 = IN_0_2 | {"certificate", "issuer", "revision", "git", "imagewatch", "channel", "incident"}
IN_0_4 = IN_0_3 | {"variables", "stackorder", "bundle"}


@pytest.mark.parametrize(("end", "known"), [(b"p/obj0", IN_0_2), (b"p/obj20", IN_0_3), (b"p/obj30", IN_0_4)])
def test_an_earlier_release_reads_exactly_the_kinds_that_it_knows(end, known):
    assert {kind for kind in KINDS if b"p/obj/" <= Keys("p").object(kind, "id") < end} == known
