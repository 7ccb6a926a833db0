"""Background tasks never outlive the work that started them."""

import asyncio

import pytest

from pyswarm.plumbing.concurrency import (
    Background,
    SingleFlight,
    filled,
    first_result,
    run_concurrently,
    together,
    until_first,
)


async def forever(ended):
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0)  # cleanup may take time
        ended.append(True)


async def fails():
    raise ValueError("own")


async def test_concurrent_tasks_have_ended_when_the_block_exits():
    ended = []
    with pytest.raises(KeyError):
        async with run_concurrently(forever(ended), forever(ended)):
            await asyncio.sleep(0)
            raise KeyError("the block's")
    assert ended == [True, True]


async def test_a_failure_is_raised_to_the_caller_that_awaits_it():
    async with run_concurrently(fails(), forever([])) as (failing, waiting):
        await until_first(failing, waiting)
        assert failing.done() and not waiting.done()
        with pytest.raises(ValueError, match="own"):
            failing.result()


async def test_the_first_result():
    ended = []
    assert await first_result(asyncio.sleep(0, "done"), forever(ended)) == "done"
    assert await first_result(forever(ended), asyncio.sleep(0)) is None
    assert ended == [True, True]
    with pytest.raises(ValueError, match="own"):
        await first_result(fails(), forever(ended))


async def test_a_wait_can_time_out():
    async with run_concurrently(forever([])) as (waiting,):
        await until_first(waiting, timeout=0.01)
        assert not waiting.done()


async def test_items_are_batched_and_none_is_lost() -> None:
    async def items():
        for number in range(100):
            if number % 30 == 0:
                await asyncio.sleep(0.01)
            yield number
        raise ValueError("the end")

    found: list[list[int]] = []
    with pytest.raises(ValueError, match="the end"):
        async for batch in together(items(), 20, 0.001):
            found.append(batch)
    assert [each for batch in found for each in batch] == list(range(100))
    assert max(map(len, found)) <= 20
    assert len(found) < 30


async def test_small_chunks_of_a_stream_are_joined_into_large_ones() -> None:
    stream = asyncio.StreamReader(limit=2)
    for _ in range(7):
        stream.feed_data(b"abc")
    stream.feed_eof()
    assert [piece async for piece in filled(stream, 10)] == [b"abcabcabca", b"bcabcabcab", b"c"]


async def test_background_tasks_end_with_their_owner(caplog):
    ended, background = [], Background()
    background.start(forever(ended))
    failing = background.start(fails(), "a failure")
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert len(background) == 1 and failing.done()
    assert "a failure failed" in caplog.text and "ValueError: own" in caplog.text
    await background.end()
    assert ended == [True] and not background


async def test_concurrent_requests_for_one_key_share_one_call():
    calls, ready = [], asyncio.Event()

    async def work():
        calls.append(1)
        await ready.wait()
        return "done"

    flights = SingleFlight[str, str]()
    first, second, third = (asyncio.ensure_future(flights.do("key", work)) for _ in range(3))
    await asyncio.sleep(0)
    assert list(flights.keys) == ["key"]
    first.cancel()
    await asyncio.sleep(0)
    ready.set()
    assert [await second, await third, len(calls)] == ["done", "done", 1]
    assert await flights.do("key", work) == "done" and len(calls) == 2
    with pytest.raises(ValueError, match="own"):
        await flights.do("other", fails)
    assert not flights.keys


async def test_shared_calls_end_with_their_owner():
    ended, flights = [], SingleFlight[str, None]()
    waiting = asyncio.ensure_future(flights.do("key", lambda: forever(ended)))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    await flights.end()
    assert ended == [True]
    with pytest.raises(asyncio.CancelledError):
        await waiting
