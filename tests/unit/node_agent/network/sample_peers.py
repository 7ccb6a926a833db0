"""Sample values for a node's peer table."""

from pyswarm.objects import EncryptionPolicy, PeerEntry
from tests.unit.node_agent.network.sample_tables import HERE, THERE

AUTO = EncryptionPolicy(prepare="auto", send="auto", require="auto")
OWN = PeerEntry(node_id="here", node_addr=HERE, local_addr=HERE, private=True, mtu=9001)
PUBLIC = PeerEntry(node_id="there", node_addr=THERE, local_addr=THERE, mtu=9001)
