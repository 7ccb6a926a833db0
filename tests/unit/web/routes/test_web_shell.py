"""The web UI's shell: input, output, and the terminal's frame."""

from pathlib import Path

from aiohttp import WSMsgType

from pyswarm.objects import Node, Service, Task, TaskState, TaskStatus
from pyswarm.specs import NodeSpec, ServiceSpec
from tests.unit.timing import DEADLINE
from tests.unit.web_client import web_client_over

OBJECTS = (
    Node(id="n1", spec=NodeSpec()),
    Service(id="s1", spec=ServiceSpec(name="web")),
    *(
        Task(id=id, service_id="s1", service_name="web", slot=1, node_id="n1", status=TaskStatus(state=state))
        for id, state in (("t1", TaskState.RUNNING), ("t2", TaskState.FAILED))
    ),
)


async def test_a_shell_is_a_terminal_in_a_running_task(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.exec_code = 3
        path = "/api/shell/t1?command=" + "ash+-c+'echo+a+b'"
        async with ui.http.ws_connect(path, headers={"Origin": ui.origin}) as socket:
            assert await socket.receive_bytes(timeout=DEADLINE) == b"out\n"
            assert await socket.receive_bytes(timeout=DEADLINE) == b"err\n"
            assert await socket.receive_json(timeout=DEADLINE) == {"exit": 3}
            assert (await socket.receive(timeout=DEADLINE)).type is WSMsgType.CLOSE
        (start,) = ui.manager.played.execs
        assert (start.task, start.argv, start.tty, start.stdin) == (
            "t1",
            ("ash", "-c", "echo a b"),
            True,
            True,
        )
        assert "running" in (await ui("GET", "/api/shell/t2", status=409))["error"]
        assert "quotation" in (await ui("GET", "/api/shell/t1?command='", status=400))["error"]


async def test_the_terminal_frame_can_be_embedded_only_by_the_web_ui(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        async with ui.http.get("/terminal") as response:
            policy = response.headers["Content-Security-Policy"]
        assert "frame-ancestors 'self'" in policy
        assert "script-src 'self';" in policy
        async with ui.http.get("/shell/t1") as response:
            policy = response.headers["Content-Security-Policy"]
        assert "frame-ancestors 'none'" in policy
        assert "unsafe" not in policy
