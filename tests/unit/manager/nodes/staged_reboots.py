"""Steps of a series of reboots on a stage."""

from manager import risks as manager_risks
from manager.core.staged import Staged
from manager.nodes.reboot_requests import stage_reboots
from pyswarm.api import RebootNodesRequest


def request(stage, *names, cancel=False):
    """Ask for the reboots, and return the risks' texts."""
    risks = []

    def write(tx):
        stage_reboots(tx, RebootNodesRequest(node_ids=names, cancel=cancel))
        risks.extend(risk.text for risk in manager_risks.find(Staged(tx, None)))

    stage._change(write)
    return risks


def phases(stage):
    return {node.id: node.reboot.phase for node in stage.view.nodes() if node.reboot}


def power_off(stage):
    """Let the node whose turn it is go down, and return its name."""
    stage.tick(60)
    (name,) = (name for name, phase in phases(stage).items() if phase == "rebooting")
    stage.do(f"shutdown {name}")
    stage.do(f"down {name}")
    return name
