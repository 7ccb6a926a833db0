"""Secrets and configs."""

from dataclasses import field

from pyswarm.objects.meta import Meta
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import ConfigSpec, SecretSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Secret(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: SecretSpec = field(default_factory=SecretSpec)
    operator: str = ""
    """The operator who created this secret outside any stack, or took it out of one."""
    reserved_for: str = ""
    """The cluster's setting whose credentials this secret holds or held, such as `backup.secret`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Config(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: ConfigSpec = field(default_factory=ConfigSpec)
