"""The kinds of stored object, and the unique name of an object within its kind."""

from collections.abc import Mapping
from typing import Literal

from pyswarm.objects.bundles import StoredBundle, StoredChunk
from pyswarm.objects.certificates import Certificate, Issuer
from pyswarm.objects.cluster import Cluster
from pyswarm.objects.dns import DnsAddress, DnsName
from pyswarm.objects.networks import Network
from pyswarm.objects.nodes import Node
from pyswarm.objects.notifications import Channel, Incident
from pyswarm.objects.previews import StackPreviews
from pyswarm.objects.releases import GitSource, ImageWatch, StackOrder, StackRevision, StackVariables
from pyswarm.objects.restore_points import DefinitionFile, RestorePoint, StackDefinition
from pyswarm.objects.secrets import Config, Secret
from pyswarm.objects.services import Service
from pyswarm.objects.tasks import Task
from pyswarm.objects.volumes import Volume

Object = (
    Cluster
    | Node
    | Service
    | Task
    | Network
    | Volume
    | Secret
    | Config
    | Certificate
    | Issuer
    | StackRevision
    | GitSource
    | StackVariables
    | ImageWatch
    | StackOrder
    | Channel
    | Incident
    | StoredBundle
    | StoredChunk
    | DnsName
    | DnsAddress
    | StackPreviews
    | RestorePoint
    | StackDefinition
    | DefinitionFile
)
Kind = Literal[
    "cluster",
    "node",
    "service",
    "task",
    "network",
    "volume",
    "secret",
    "config",
    "certificate",
    "issuer",
    "revision",
    "git",
    "variables",
    "imagewatch",
    "stackorder",
    "channel",
    "incident",
    "bundle",
    "chunk",
    "dnsname",
    "dnsaddress",
    "previews",
    "moment",
    "definition",
    "definitionfile",
]

KINDS: Mapping[Kind, type[Object]] = {
    "cluster": Cluster,
    "node": Node,
    "service": Service,
    "task": Task,
    "network": Network,
    "volume": Volume,
    "secret": Secret,
    "config": Config,
    "certificate": Certificate,
    "issuer": Issuer,
    "revision": StackRevision,
    "git": GitSource,
    "variables": StackVariables,
    "imagewatch": ImageWatch,
    "stackorder": StackOrder,
    "channel": Channel,
    "incident": Incident,
    "bundle": StoredBundle,
    "chunk": StoredChunk,
    "dnsname": DnsName,
    "dnsaddress": DnsAddress,
    "previews": StackPreviews,
    "moment": RestorePoint,
    "definition": StackDefinition,
    "definitionfile": DefinitionFile,
}
INTERNAL_KINDS: frozenset[Kind] = frozenset(
    {
        "certificate",
        "issuer",
        "revision",
        "git",
        "variables",
        "imagewatch",
        "stackorder",
        "channel",
        "incident",
        "bundle",
        "chunk",
        "dnsname",
        "dnsaddress",
        "previews",
        "moment",
        "definition",
        "definitionfile",
    }
)
"""The kinds of object that List, Get and Events do not serve. Clients see them only through dedicated API methods."""
KIND_OF: Mapping[type, Kind] = {cls: kind for kind, cls in KINDS.items()}


def kind_of(obj: Object) -> Kind:
    """Return the kind under which an object is stored."""
    return KIND_OF[type(obj)]


def unique_name(obj: Object) -> str:
    """Return the name that must be unique among objects of its kind, or "" for kinds without one (tasks, nodes)."""
    return obj.spec.name if isinstance(obj, (Service, Network, Volume, Secret, Config)) else ""
