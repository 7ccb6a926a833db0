"""What a machine does and says after the managers have refused it as a clone."""

from unittest.mock import AsyncMock, Mock

import pytest

from node_agent.node_settings import NodeSettings
from node_agent.session.listener import CLONE_STOP_GRACE, NodeListener
from node_agent.session.registration import NodeRegistration
from pyswarm.errors import Cloned, Contested
from pyswarm.objects import NodeDescription
from pyswarm.plumbing.clock import SystemClock
from tests.unit.node_agent.signing_ca import Ca


@pytest.mark.parametrize(("refusal", "is_clone"), [(Cloned, True), (Contested, False)])
async def test_only_a_confirmed_clone_stops_its_tasks_and_registers_as_one(
    tmp_path, refusal, is_clone
) -> None:
    ca = Ca(tmp_path)
    config = ca.config(
        ca.pair("worker"), run_dir=str(tmp_path), advertise_addr="127.0.0.1", data_path_addr="127.0.0.1"
    )
    settings = NodeSettings(config)
    worker = Mock(tasks=lambda: ["t1"], running_tasks=list)
    description = Mock(certificate=config.cert("node.pem"))
    description.reports.for_registration = AsyncMock(return_value=NodeDescription())
    registration = NodeRegistration(settings, description, worker)
    unused = dict.fromkeys(("cluster_settings", "identity", "docker_relay", "fence", "manager_link"))
    listener = NodeListener(
        settings=settings, description=description, worker=worker, clock=SystemClock(), **unused
    )
    assert not (await registration.prepare("127.0.0.1:1")).request.clone

    listener.refused(refusal("another machine has this node's id"))

    assert (await registration.prepare("127.0.0.1:1")).request.clone == is_clone
    stopped = [call.args[:2] for call in worker.stop_task.call_args_list]
    assert stopped == ([("t1", CLONE_STOP_GRACE)] if is_clone else [])
