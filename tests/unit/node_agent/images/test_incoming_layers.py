"""When a transfer waits for another one that brings some of its layers."""

import asyncio
from contextlib import ExitStack, nullcontext

import pytest

from node_agent.images.transfer.incoming import AlreadyIncoming, track_transfer
from pyswarm.plumbing.concurrency import run_concurrently

MB = 1_000_000


@pytest.mark.parametrize(
    ("base", "first_own", "second_own", "waits"),
    [(200, 1, 1, True), (200, 1, 2000, True), (200, 2000, 1, False), (0.1, 0, 0, False)],
)
def test_a_transfer_waits_if_it_needs_most_of_a_large_one(base, first_own, second_own, waits):
    incoming = []
    with track_transfer(incoming) as first, track_transfer(incoming) as second:
        first.announce({"base": base * MB, "first": first_own * MB})
        with pytest.raises(AlreadyIncoming) if waits else nullcontext():
            second.announce({"base": base * MB, "second": second_own * MB})


async def test_two_transfers_never_wait_for_each_other():
    incoming, layers = [], {"base": 200 * MB, "app": 200 * MB}
    with track_transfer(incoming) as second, ExitStack() as running:
        first = running.enter_context(track_transfer(incoming))
        first.announce({"base": layers["base"]})
        with pytest.raises(AlreadyIncoming):
            second.announce(layers)
        assert await second.list_layers_to_skip() == ["base"]
        second.announce(layers)
        first.announce(layers)
        assert await first.wait_for_suppliers() == set()
        async with run_concurrently(second.wait_for_suppliers()) as (waiting,):
            await asyncio.sleep(0)
            assert not waiting.done()
            running.close()
            assert await waiting == {"base"}


async def test_a_skipped_layer_is_requested_again_if_its_transfer_fails():
    incoming, layers = [], {"source": MB, "page": 100}
    with track_transfer(incoming) as second:
        with track_transfer(incoming) as first:
            first.announce(layers)
            assert await second.list_layers_to_skip() == ["source"]
            assert await first.list_layers_to_skip() == [], "a resumed transfer skips nothing"
        second.announce(layers)
        assert await second.wait_for_suppliers() == {"source", "page"}
        assert await second.list_layers_to_skip() == []
