"""The objects stored in the cluster (node, service, task, network, volume, secret, config, cluster) and their states.

Each field has one writer. Users write `spec` through the control API. For a task, the orchestrator writes
`desired_state`, the allocator writes the addresses and ports, the scheduler writes `node_id`, and the agent writes
`status`. Both the desired and the observed state of a task only move forward, in the order of `TaskState`."""

from pyswarm.objects.assignments import *
from pyswarm.objects.bundles import *
from pyswarm.objects.certificates import *
from pyswarm.objects.cluster import *
from pyswarm.objects.contents import *
from pyswarm.objects.dns import *
from pyswarm.objects.kinds import *
from pyswarm.objects.meta import *
from pyswarm.objects.networks import *
from pyswarm.objects.nodes import *
from pyswarm.objects.notifications import *
from pyswarm.objects.peers import *
from pyswarm.objects.previews import *
from pyswarm.objects.proxy import *
from pyswarm.objects.releases import *
from pyswarm.objects.restore_points import *
from pyswarm.objects.secrets import *
from pyswarm.objects.services import *
from pyswarm.objects.tasks import *
from pyswarm.objects.volumes import *
