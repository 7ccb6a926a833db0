"""What people may do: their roles, what each method of the control API needs, and what a change may touch. Pure.

Administrators are not held to anything here: the local socket's users, contexts that name nobody, other managers. A
user whom the cluster's record knows is judged three times, always on the leading manager:

- `NEEDS` says for each method which role it wants, and `manager.control.auth.command_permissions` for each command to a
node;
- what they read is what they `see`: a role for one stack shows that stack's objects;
- what they write is judged by what became of it, inside of its transaction: every object that the request has changed
  has to be theirs, before and after, and a service may use nothing that is not (`manager.control.auth.privileges`).
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from manager.control.auth import privileges
from manager.control.desired import DEFAULT_NETWORK
from manager.control.query import labels_of
from manager.orchestrator.volume_replication import meant_for_backups
from manager.state import Changed, View, named_volumes
from pyswarm.api import DeployRequest
from pyswarm.docker.labels import LENT_TO
from pyswarm.errors import PermissionDenied
from pyswarm.objects import (
    SLOT_OF_LABEL,
    Cluster,
    Config,
    Grant,
    Network,
    Node,
    Object,
    PersonRole,
    Secret,
    Service,
    User,
    Volume,
    kind_of,
    unique_name,
)
from pyswarm.specs import STACK_LABEL, VERSION_OF_LABEL, ServiceSpec, VolumeSpec
from pyswarm.transport.rpc import Peer
from pyswarm.validation.lan_networks import lan_of

RANK: Mapping[PersonRole, int] = {"viewer": 1, "operator": 2, "admin": 3}

NEEDS: Mapping[str, PersonRole] = {
    "Info": "viewer",
    "List": "viewer",
    "Get": "viewer",
    "Events": "viewer",
    "Logs": "viewer",
    "Stats": "viewer",
    "Figures": "viewer",
    "Command": "viewer",  # and what the verb needs
    "IssueClient": "viewer",  # for themselves
    "SetPassword": "viewer",  # their own
    "SignOut": "viewer",
    "RenewSession": "viewer",
    "Create": "operator",
    "Update": "operator",
    "Remove": "operator",
    "Deploy": "operator",
    "RemoveStack": "operator",
    "Exec": "operator",
    "JoinTokens": "admin",
    "RotateCA": "admin",
    "UnlockKey": "admin",
    "Users": "admin",
    "SaveUser": "admin",
    "RemoveUser": "admin",
    "SignIn": "admin",
}
"""The role that a user needs somewhere to call a method of the Control service at all."""


@dataclass(frozen=True, slots=True)
class Access:
    """Somebody, and what they may do."""

    name: str = ""
    """For the events."""
    user_id: str = ""
    grants: tuple[Grant, ...] | None = None
    """None: everything."""
    until: float = field(default=0.0, compare=False)
    """Unix time at which their session ends; 0 is never."""

    @property
    def everything(self) -> bool:
        return self.grants is None

    def may(self, role: PersonRole, stack: str = "") -> bool:
        """Whether they have the role for the stack; "" is for the whole cluster."""
        if self.grants is None:
            return True
        return any(grant.stack in ("", stack) and RANK[grant.role] >= RANK[role] for grant in self.grants)

    def may_somewhere(self, role: PersonRole) -> bool:
        return self.grants is None or any(RANK[grant.role] >= RANK[role] for grant in self.grants)

    def stacks(self, role: PersonRole) -> list[str]:
        """The stacks for which alone they have the role."""
        return sorted({g.stack for g in self.grants or () if g.stack and RANK[g.role] >= RANK[role]})

    def need(self, role: PersonRole, what: str) -> None:
        """Raises PermissionDenied for who has the role nowhere."""
        if not self.may_somewhere(role):
            raise PermissionDenied(f"{self.name} may not {what}: that needs the role {role}")

    # ------------------------------------------------------------------------------ reading

    def sees(self, obj: Object) -> bool:
        """Whether an object is shown to them. Nodes are to everybody: tasks name them."""
        if self.grants is None or isinstance(obj, (Node, Cluster)) or self.may("viewer", stack_of(obj)):
            return True
        return any(_lent(obj, stack) for stack in self.stacks("viewer"))

    # ------------------------------------------------------------------------------ writing

    def judge_stack(self, view: View, request: DeployRequest) -> None:
        """Raises PermissionDenied unless they may deploy the stack. Names of others are refused before anything is
        compared with what has them: whether a secret has this content is nobody's to ask."""
        if self.may("operator"):
            return
        if not self.may("operator", request.stack):
            raise PermissionDenied(
                f"{self.name} may not deploy stack {request.stack}: that needs the role operator for it"
            )
        specs = (*request.services, *request.networks, *request.volumes, *request.secrets, *request.configs)
        for spec in specs:
            if not spec.name.startswith(f"{request.stack}_") or spec.labels.get(STACK_LABEL) != request.stack:
                raise PermissionDenied(
                    f"{self.name} may not deploy {spec.name}: the names of stack {request.stack} begin with "
                    f"{request.stack}_ (what is there already and lent to it is `external`)"
                )
        for found in filter(None, (view.by_name(Secret, spec.name) for spec in request.secrets)):
            self.judge_owner(found)

    def judge(self, view: View, changes: Iterable[Changed]) -> None:
        """Raises PermissionDenied unless they may have changed all of this."""
        if self.grants is None:
            return
        for changed in changes:
            if _no_wish(changed):
                continue
            for obj in (changed.before, changed.after):
                if obj is not None:
                    self.judge_owner(obj)
            if changed.before is None or _called(changed.before) != _called(changed.obj):
                self._judge_name(changed.obj)
            if isinstance(changed.after, Network) and changed.after.spec.ingress:
                raise PermissionDenied("the routing mesh's network is an administrator's to change")
            if isinstance(changed.after, Network) and lan_of(changed.after.spec.driver) is not None:
                raise PermissionDenied("who puts containers on the machines' own network has the role admin")
            if isinstance(changed.after, Service):
                self._judge_service(view, changed.before, changed.after)
            if isinstance(changed.after, Volume):
                former = changed.before.spec if isinstance(changed.before, Volume) else VolumeSpec()
                self._refuse(
                    f"volume {_name(changed.after)}", privileges.of_volume(changed.after.spec, former)
                )
            if isinstance(changed.after, Secret):
                backed = [v.spec.name for v in view.volumes() if meant_for_backups(changed.after, v)]
                self._refuse(f"secret {_name(changed.after)}", [f"the backups of {name}" for name in backed])

    def judge_owner(self, obj: Object) -> None:
        """Raises PermissionDenied unless it is theirs to change."""
        if self.grants is None:
            return
        if isinstance(obj, (Node, Cluster)):
            raise PermissionDenied(
                f"{self.name} may not change the {kind_of(obj)}: that needs the role admin"
            )
        stack = stack_of(obj)
        if not self.may("operator", stack):
            of = f"of stack {stack}" if stack else "of no stack"
            raise PermissionDenied(
                f"{self.name} may not change {kind_of(obj)} {_name(obj)}, which is {of}: that needs the role operator"
                + (" for it" if stack else " for the whole cluster")
            )

    def _judge_name(self, obj: Object) -> None:
        """Who has one stack takes no name that another one may need."""
        stack = stack_of(obj)
        for name in (unique_name(obj), *_derived_from(obj)):
            if name and not self.may("operator") and not name.startswith(f"{stack}_"):
                raise PermissionDenied(
                    f"{self.name} may not call a {kind_of(obj)} {name}: the names of stack {stack} begin with {stack}_"
                )

    def _judge_ports(self, view: View, before: Object | None, after: Service) -> None:
        """A published port takes what comes to the node under its number: sign-ins meant for others must not be."""
        if isinstance(before, Service) and before.spec.endpoint.ports == after.spec.endpoint.ports:
            return
        taken = _own_ports(view)
        self._refuse(
            f"service {after.spec.name}",
            [
                f"port {port.published_port}"
                for port in after.spec.endpoint.ports
                if port.published_port in taken
            ],
        )

    def _judge_service(self, view: View, before: Object | None, after: Service) -> None:
        """A service that an administrator gave more power is theirs to scale and to stop, not to run something else."""
        self._judge_ports(view, before, after)
        if isinstance(before, Service) and _run(before.spec) == _run(after.spec):
            return
        self._refuse(f"service {after.spec.name}", privileges.of_task(after.spec.task))
        if not self.may("operator"):
            _judge_uses(view, after.spec, stack_of(after))

    def _refuse(self, what: str, reasons: list[str]) -> None:
        if reasons:
            raise PermissionDenied(
                f"{what} wants more of its node than {self.name} may give it ({', '.join(reasons)}): that needs the "
                "role admin"
            )


def _judge_uses(view: View, spec: ServiceSpec, stack: str) -> None:
    """Raises PermissionDenied for a service that reaches out of its stack."""
    refused, container = f"service {spec.name} may not use", spec.task.container
    for obj in _used(view, spec):
        if stack_of(obj) != stack and not _lent(obj, stack):
            raise PermissionDenied(
                f"{refused} {kind_of(obj)} {_name(obj)}, which is not of stack {stack}: an administrator can lend it "
                f"with the label {LENT_TO}={stack}"
            )
    for name in _unknown_volumes(view, spec):
        if not name.startswith(f"{stack}_"):
            raise PermissionDenied(f"{refused} volume {name}: the names of stack {stack} begin with {stack}_")
    for labels in (mount.volume_labels for mount in container.mounts):
        if labels.get(STACK_LABEL, stack) != stack or SLOT_OF_LABEL in labels:
            raise PermissionDenied(f"{refused} labels that make a volume somebody else's")
    for link in container.links if spec.standalone else ():  # it is given the other one's variables
        other = view.service_named(link.partition(":")[0])
        if other is None or stack_of(other) != stack:
            raise PermissionDenied(f"{refused} the link {link}: stack {stack} has no such container")


def access_of(view: View, peer: Peer, now: float) -> Access:
    """Who calls, and what they may do now. Raises PermissionDenied for somebody whom the cluster knows no more."""
    if peer.role != "user":
        return Access(name=peer.by)
    users = view.cluster.users if view.cluster is not None else ()
    user, until = _signed_in(users, peer.session, now) if peer.session else (_of_id(users, peer.node_id), 0.0)
    grants = None if any(grant.role == "admin" for grant in user.grants) else user.grants
    return Access(name=user.name, user_id=user.id, grants=grants, until=until)


def _of_id(users: Iterable[User], id: str) -> User:
    for user in users:
        if user.id == id:
            return user
    raise PermissionDenied(
        "the user whose context this is was removed, or has got new ones since: ask an administrator for "
        "`pyswarm context export --user NAME`"
    )


def _signed_in(users: Iterable[User], token: str, now: float) -> tuple[User, float]:
    """Whose session it is, and until when."""
    digest = session_digest(token)
    for user in users:
        for session in user.sessions:
            if hmac.compare_digest(session.digest, digest) and now < session.ends:
                return user, session.ends
    raise PermissionDenied("your session has ended: sign in again")


def session_digest(token: str) -> bytes:
    """What is kept of a session's token, which has 256 random bits."""
    return hashlib.sha256(token.encode()).digest()


# ---------------------------------------------------------------------------------------------- whose is what


def stack_of(obj: Object) -> str:
    """The stack that an object belongs to; "" for none."""
    return labels_of(obj).get(STACK_LABEL, "")


def _lent(obj: Object, stack: str) -> bool:
    """Whether a stack may use what is not its own: the network that every node has, and what an administrator lends."""
    if isinstance(obj, Network) and obj.spec.name == DEFAULT_NETWORK and not stack_of(obj):
        return True
    if not isinstance(obj, (Network, Volume, Secret, Config)):
        return False
    names = {name.strip() for name in obj.spec.labels.get(LENT_TO, "").split(",")}
    return bool(names & {stack, "*"})


def _name(obj: Object) -> str:
    return unique_name(obj) or obj.id


def _called(obj: Object) -> tuple[str, ...]:
    return stack_of(obj), _name(obj), *_derived_from(obj)


def _derived_from(obj: Object) -> list[str]:
    """Names of what it is a version, or a slot's own, of: a deploy that changes those changes it."""
    labels = obj.spec.labels if isinstance(obj, (Volume, Secret, Config)) else dict[str, str]()
    return [labels[key] for key in (SLOT_OF_LABEL, VERSION_OF_LABEL) if key in labels]


def _no_wish(changed: Changed) -> bool:
    """What follows from a change of something else: a node forgets the copies of a volume that was removed."""
    before, after = changed.before, changed.after
    if not (isinstance(before, Node) and isinstance(after, Node)):
        return False
    return (before.spec, before.role) == (after.spec, after.role)


def _run(spec: ServiceSpec) -> object:
    """What decides about the power of a service's containers; of those that have any, also where they run, who reaches
    them, and the labels that their templates read."""
    task = spec.task
    more = (
        (task.placement, spec.endpoint, spec.labels, spec.volumes_per_slot)
        if privileges.of_task(task)
        else ()
    )
    return task.container, task.networks, task.runtime, task.log_driver, spec.standalone, more


NODE_PORTS = frozenset((22, *range(2375, 2381)))
"""SSH, Docker's API, and the managers' where nobody has said others."""


def _own_ports(view: View) -> frozenset[int]:
    """Ports at which the nodes themselves are reached."""
    said = [view.settings.ui_addr]
    for node in view.nodes():
        if node.manager_status is not None:
            said += [node.manager_status.addr, node.manager_status.api]
    found = (address.rpartition(":")[2] for address in said)
    tunnel = view.settings.data_path_port
    return (
        NODE_PORTS
        | ({tunnel, tunnel + 1} if tunnel else set[int]())
        | {int(port) for port in found if port.isdecimal()}
    )


def _used(view: View, spec: ServiceSpec) -> Iterable[Object]:
    """What the cluster knows of all that a service uses."""
    container = spec.task.container
    yield from filter(None, (view.get(Network, network.target) for network in spec.task.networks))
    yield from filter(None, (view.get(Secret, secret.source_id) for secret in container.secrets))
    yield from filter(None, (view.get(Config, config.source_id) for config in container.configs))
    yield from filter(None, (view.by_name(Volume, name) for name in named_volumes(spec.task)))


def _unknown_volumes(view: View, spec: ServiceSpec) -> list[str]:
    """Volumes that come to be when a task first mounts them, or are on some node already."""
    return [name for name in named_volumes(spec.task) if view.by_name(Volume, name) is None]
