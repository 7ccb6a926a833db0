"""Reading the proxy's access log on a node."""

import asyncio
import json
from contextlib import aclosing

from node_agent.commands.proxy import ProxyCommands
from node_agent.commands.run import Commands
from pyswarm.api.node_commands import ReadAccessLog
from tests.servicers import streamed
from tests.unit.timing import DEADLINE


def lines(*times, route="web@a.test"):
    return "".join(json.dumps({"time": time, "route": route}) + "\n" for time in times)


def times(reply):
    return [json.loads(line)["time"] for line in reply.data.splitlines()]


def read(log, **arguments):
    command = ReadAccessLog(routes=("web@a.test",), **arguments).command()
    return Commands(ProxyCommands(log).handlers()).run(command, streamed())


async def test_history_is_filtered_across_the_rotation(tmp_path):
    log = tmp_path / "access.log"
    assert [reply.text async for reply in read(log)] == ["0"]
    (tmp_path / "access.log.1").write_text(lines(1, 2))
    log.write_text("Server b1/s1 is UP\n" + lines(3, route="other@a.test") + lines(4) + '{"time":5,"ro')
    for arguments, expected in (({}, [1, 2, 4]), ({"tail": 1}, [4]), ({"since": 2.0}, [2, 4])):
        data, _ = [reply async for reply in read(log, **arguments)]
        assert times(data) == expected


async def test_a_line_that_follows_half_a_line_is_found(tmp_path):
    log = tmp_path / "access.log"
    forged = json.dumps({"time": 4, "route": "web@a.test", "path": lines(9)})
    log.write_text(lines(1)[:15] + lines(2) + "\0" * 100 + lines(3) + forged + "\n")
    data, _ = [reply async for reply in read(log)]
    assert times(data) == [2, 3, 4]


async def test_following_starts_where_the_history_ended_and_survives_a_rotation(tmp_path):
    log = tmp_path / "access.log"
    log.write_text(lines(1))
    *_, end = [reply async for reply in read(log)]
    log.write_text(lines(1, 2))
    async with asyncio.timeout(DEADLINE), aclosing(read(log, follow_from=int(end.text))) as replies:
        assert times(await anext(replies)) == [2]
        (tmp_path / "access.log.1").write_text(lines(1, 2, 3))
        log.write_text(lines(4))
        assert times(await anext(replies)) == [3, 4]
