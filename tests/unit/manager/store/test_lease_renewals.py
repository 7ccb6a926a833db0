"""How often the leader renews its lease, which its successor has to know."""

import pytest

from manager.leader.leadership import LEASE, SINGLE_MANAGER_LEASE
from manager.store.etcd_lease import renewal_interval


@pytest.mark.parametrize("ttl", [LEASE, 10, 14, 15, 16])
def test_a_lease_that_a_successor_waits_for_is_renewed_every_second(ttl):
    """A successor of release 0.7.0 relies on this for a lease of 15 seconds."""
    assert renewal_interval(ttl) == 1


def test_a_single_manager_renews_rarely():
    assert renewal_interval(SINGLE_MANAGER_LEASE) == 10
