"""When a transfer waits for another one that brings some of its layers."""

from contextlib import nullcontext

import pytest

from node_agent.images.transfer.incoming import AlreadyIncoming, IncomingLayers

MB = 1_000_000


@pytest.mark.parametrize(
    ("base", "first_own", "second_own", "waits"),
    [(200, 1, 1, True), (200, 1, 2000, True), (200, 2000, 1, False), (5, 1, 1, False)],
)
def test_a_transfer_waits_if_it_needs_most_of_a_large_one(base, first_own, second_own, waits):
    incoming = IncomingLayers()
    with incoming.transfer() as first, incoming.transfer() as second:
        first({"base": base * MB, "first": first_own * MB})
        with pytest.raises(AlreadyIncoming) if waits else nullcontext():
            second({"base": base * MB, "second": second_own * MB})


def test_two_transfers_never_wait_for_each_other():
    incoming, layers = IncomingLayers(), {"base": 200 * MB}
    with incoming.transfer() as second:
        with incoming.transfer() as first:
            first(layers)
            with pytest.raises(AlreadyIncoming) as raised:
                second(layers)
            first(layers)
            assert not raised.value.ended.is_set()
        assert raised.value.ended.is_set()
        second(layers)
