"""Role-based access control (RBAC): a caller's roles, and what a change may touch. Does no I/O.

These callers are unrestricted administrators: users of the local socket, clients whose certificate names no user, and
other managers. A registered user is checked in three ways, always on the leader:

- `pyswarm.api.methods` gives the role for each method, and `manager.auth.command_permissions` for each node command.
- Reads are filtered by `sees`: a role for one stack shows only that stack's objects.
- Writes are checked inside their transaction, by looking at the objects that they changed. The user must be an operator
  of each object's stack, both before and after the change, and a service may use only objects that its stack owns or
  that are shared with it (see also `manager.auth.privileges` and `manager.auth.claims`).

A deployer counts as an operator in the requests that `manager.auth.deployers` lists, and otherwise as a viewer."""

import hashlib
import hmac
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Self

from manager.auth import (
    counts,
    directories,
    irreversible,
    previews,
    privileges,
    quotas,
    reserved_hosts,
    reserved_secrets,
)
from manager.auth.claims import ClaimCheck
from manager.core.built_in import DEFAULT_NETWORK
from manager.core.state import Changed, View, named_volumes
from manager.mounts.anonymous_places import list_anonymous_places
from manager.secrets.backup_secrets import meant_for_backups
from pyswarm.api import DeployRequest
from pyswarm.docker.labels import LENT_TO, is_lent_to
from pyswarm.errors import PermissionDenied
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import is_member_name, stack_of
from pyswarm.identity.workloads import RUN, workload_of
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
    StackPreviews,
    User,
    Volume,
    kind_of,
    unique_name,
)
from pyswarm.objects.anonymous_volumes import sharing_partners
from pyswarm.objects.cluster import RANK
from pyswarm.rules.domains.syntax import hosts_overlap, new_host_proxy_ports
from pyswarm.rules.networks.lan_networks import lan_of
from pyswarm.specs import Route, ServiceSpec, TaskSpec, VolumeSpec, with_container
from pyswarm.status.phrases import join, phrase
from pyswarm.transport.rpc import Peer

_Lendable = Network | Volume | Secret | Config


@dataclass(frozen=True, slots=True)
class Access:
    """A caller and their permissions."""

    name: str = ""
    """The caller's name, which is recorded in events."""
    user_id: str = ""
    """The `User.identity` of a registered user."""
    grants: tuple[Grant, ...] | None = None
    """The roles granted to the user. None means unrestricted access."""
    until: float = field(default=0.0, compare=False)
    """The Unix time at which the session expires, or 0 for never."""
    takes_free_names: bool = field(default=False, kw_only=True)
    """Whether a stack's objects may have names without its prefix, although the roles cover only certain stacks."""
    withheld: frozenset[str] = field(default=frozenset(), kw_only=True)
    """The closed stacks for which the user has a role, but none for their original. She may not read their data."""
    held: tuple[Grant, ...] | None = field(default=None, kw_only=True)
    """The user's own roles, if `grants` are those that `for_deploying` has lent her."""

    @property
    def everything(self) -> bool:
        return self.grants is None

    def may(self, role: PersonRole, stack: str = "") -> bool:
        """Return whether the user has the role for the stack ("" for the whole cluster)."""
        if self.grants is None:
            return True
        return any(grant.covers(role, stack) for grant in self.grants)

    def may_in_any_stack(self, role: PersonRole) -> bool:
        return self.grants is None or any(RANK[grant.role] >= RANK[role] for grant in self.grants)

    def stacks(self, role: PersonRole) -> list[str]:
        """Return the stacks for which the user has this role or a higher one. Only per-stack grants count, not
        cluster-wide ones."""
        return sorted({g.stack for g in self.grants or () if g.stack and RANK[g.role] >= RANK[role]})

    def for_deploying(self) -> Self:
        """Return the rights for a request that is part of deploying, in which a deployer counts as an operator."""
        lent = tuple(replace(g, role="operator") for g in self.grants or () if g.role == "deployer")
        return replace(self, grants=(*(self.grants or ()), *lent), held=self.grants) if lent else self

    def only_deploys(self, stack: str) -> bool:
        """Return whether the user is an operator of the stack only through `for_deploying`."""
        if self.held is None or any(grant.covers("operator", stack) for grant in self.held):
            return False
        return self.may("operator", stack)

    def need(self, role: PersonRole, action: str) -> None:
        """Raise PermissionDenied unless the user has the role for at least one stack."""
        if not self.may_in_any_stack(role):
            raise PermissionDenied(f"{self.name} may not {action}: this requires the {role} role")

    # ------------------------------------------------------------------------------ reading

    def sees(self, obj: Object) -> bool:
        """Return whether the user may view the object. Everyone may view nodes, because tasks refer to them."""
        if self.grants is None or isinstance(obj, (Node, Cluster)) or self.may("viewer", stack_of(obj)):
            return True
        return any(_shared_with(obj, stack) for stack in self.stacks("viewer"))

    def sees_output(self, obj: Object) -> bool:
        """Return whether the user may read what a service or task prints."""
        return self.sees(obj) and stack_of(obj) not in self.withheld

    def authorize_data(self, stack: str) -> None:
        """Raise PermissionDenied if the stack's data is withheld. The caller checks the role for the stack itself."""
        if stack in self.withheld:
            raise PermissionDenied(
                t"{self.name} may not read the data or logs of stack {stack}, which is a closed copy: this requires a "
                t"role for its original, until an operator of both runs `pyswarm stack open {stack}`"
            )

    def may_use(self, obj: Object, stack: str) -> bool:
        """Return whether the user may use the object (a network, volume, secret or config) in a service of this
        stack."""
        return self.may("operator") or stack_of(obj) == stack or _shared_with(obj, stack)

    def limited_to(self, stack: str) -> Self:
        """Return at most the rights of an operator of this one stack. Who could choose any name may still take a free
        one, since that reaches no other stack."""
        grants = operator_of(stack) if self.may("operator", stack) else ()
        return replace(self, grants=grants, takes_free_names=self.may("operator"))

    # ------------------------------------------------------------------------------ writing

    def may_name(self, view: View, stack: str, name: str) -> bool:
        """Return whether the user may give this name to an object of the stack."""
        if self.may("operator") or is_member_name(stack, name):
            return True
        stacks = (stack_of(obj) for kind in (Service, Volume) for obj in view.all(kind))
        return self.takes_free_names and not any(is_member_name(other, name) for other in stacks)

    def authorize_stack(self, view: View, request: DeployRequest) -> None:
        """Raise PermissionDenied unless the user may deploy the stack.

        If the user's role covers only certain stacks, every object in the request must belong to the deployed stack.
        This is checked before the deploy runs, because a deploy reports whether a secret's content has changed. A user
        could otherwise deploy a guess under the name of another stack's secret, and learn whether the guess was
        right."""
        self.authorize_secrets(view, (spec.name for spec in request.secrets))
        if self.may("operator"):
            return
        if not self.may("operator", request.stack):
            role = "operator" if self.held is None else "deployer"
            raise PermissionDenied(
                f"{self.name} may not deploy stack {request.stack}: this requires the {role} role for it"
            )
        specs = (*request.services, *request.networks, *request.volumes, *request.secrets, *request.configs)
        for spec in specs:
            if not self.may_name(view, request.stack, spec.name) or stack_of(spec) != request.stack:
                raise PermissionDenied(
                    f"{self.name} may not deploy {spec.name}: names in stack {request.stack} must begin "
                    f"with {request.stack}_ (to use an object that is shared with the stack, declare it `external`)"
                )
        for kind, files in ((Secret, request.secrets), (Config, request.configs)):
            for found in filter(None, (view.by_name(kind, spec.name) for spec in files)):
                self.authorize_owner(found)

    def authorize(self, view: View, changes: Sequence[Changed]) -> None:
        """Raise PermissionDenied unless the user may make all of these changes, or Invalid if they exceed a quota.

        A change to a preview also needs the preview's own rights, even if an administrator makes it."""
        for stack, own_changes in previews.changes_by_preview(view, changes).items():
            for changed in own_changes:
                previews.check(view, changed)
            Access("a preview", grants=operator_of(stack))._authorize_changes(view, own_changes)
        if self.grants is not None:
            self._authorize_changes(view, changes)

    def _authorize_changes(self, view: View, changes: Sequence[Changed]) -> None:
        claims = self.claim_check(view)
        for changed in changes:
            if _is_side_effect(changed):
                continue
            if changed.before is not None:
                self.authorize_change(view, changed.before)
            if changed.after is not None:
                self.authorize_change(view, changed.after, is_requested=True)
            if changed.before is None or _names(changed.before) != _names(changed.obj):
                self._authorize_name(view, changed.obj)
            if isinstance(changed.after, Network) and changed.after.spec.ingress:
                raise PermissionDenied("only an administrator may change the ingress network")
            if isinstance(changed.after, Network) and lan_of(changed.after.spec.driver) is not None:
                raise PermissionDenied(
                    "only an administrator may create or change macvlan and ipvlan networks"
                )
            if isinstance(changed.obj, Service):
                self._authorize_hosts(view, *changed.of(Service))
            if isinstance(changed.after, Service):
                self._authorize_service(view, changed.before, changed.after)
            if isinstance(changed.after, Volume):
                directories.authorize_change(self.name, changed.of(Volume)[0], changed.after)
                previous = changed.before.spec if isinstance(changed.before, Volume) else VolumeSpec()
                self._refuse(
                    f"volume {_name(changed.after)}", privileges.of_volume(changed.after.spec, previous)
                )
            if isinstance(changed.after, Secret):
                backup_volumes = [v for v in view.volumes() if meant_for_backups(changed.after, v)]
                self._refuse(
                    f"secret {_name(changed.after)}",
                    [phrase("the backups of {}", mention(v)) for v in backup_volumes],
                )
            is_left = changed.before is None and isinstance(changed.after, Volume) and changed.after.original
            if changed.after is not None and not is_left:  # the managers label what a removal leaves
                claims.authorize(changed.before, changed.after)
            if self.only_deploys(stack_of(changed.obj)):
                irreversible.check_change(self.name, view, changed)
        self.check_quota(view, changes)

    def claim_check(self, view: View) -> ClaimCheck:
        """Return the check for the labels and names in one request of a user who is not an administrator."""
        return ClaimCheck(view, self.name, partial(self.may_name, view), cluster_wide=self.may("operator"))

    def check_quota(self, view: View, changes: Sequence[Changed]) -> None:
        """Raise Invalid if the changes exceed a quota. Administrators have none."""
        if self.grants is not None:
            quotas.check(view, changes)
            counts.check_changes(view, changes)

    def authorize_secrets(self, view: View, names: Iterable[str]) -> None:
        """Raise PermissionDenied if one of these secrets is reserved and the user is not an administrator."""
        for name in () if self.everything else names:
            self._refuse_reserved(name, reserved_secrets.setting_of(view, name))

    def _refuse_reserved(self, name: str, setting: str) -> None:
        if setting and not self.everything:
            raise PermissionDenied(
                f"{self.name} may not use or change secret {name}, which is reserved for the cluster's setting "
                f"{setting}: this requires the admin role"
            )

    def authorize_change(self, view: View, obj: Object, *, is_requested: bool = False) -> None:
        """Raise PermissionDenied unless the user may change the object, and it is not reserved."""
        self.authorize_owner(obj, is_requested=is_requested)
        if isinstance(obj, Secret):
            self._refuse_reserved(obj.spec.name, obj.reserved_for)  # a removed one has left the view
            self.authorize_secrets(view, [obj.spec.name])

    def authorize_backups(self, view: View, name: str) -> None:
        """Raise PermissionDenied unless the user may read the backups of the volume `name`, which need not exist."""
        volume = view.by_name(Volume, name)
        if not self.everything:
            directories.refuse(self.name, [name])
        if not self.everything and (volume is None or not self.may("operator", stack_of(volume))):
            raise PermissionDenied(
                f"{self.name} may not read the backups of volume {name}: this requires the operator role for its "
                "stack, or the admin role if the cluster has no such volume"
            )

    def authorize_owner(self, obj: Object, *, is_requested: bool = False) -> None:
        """Raise PermissionDenied unless the user may change the object.

        With `is_requested`, its name and stack are those that she has asked for, so they are no secret to her."""
        if self.grants is None:
            return
        if isinstance(obj, (Node, Cluster)):
            raise PermissionDenied(
                f"{self.name} may not change the {kind_of(obj)}: this requires the admin role"
            )
        stack = stack_of(obj)
        if not self.may("operator", stack):
            name, shown_stack = (text if is_requested else mention(obj, text) for text in (_name(obj), stack))
            location = phrase("in stack {}", shown_stack) if stack else "not in a stack"
            scope = "it" if stack else "the whole cluster (`pyswarm deploy` puts objects in a stack)"
            raise PermissionDenied(
                phrase(
                    "{} may not change {} {}, which is {}: this requires the operator role for {}",
                    self.name,
                    kind_of(obj),
                    name,
                    location,
                    scope,
                )
            )

    def may_replace_image(self, view: View, service: Service) -> bool:
        """Return whether this operator of the service's stack may make it run another image."""
        changed = replace(service, spec=with_container(service.spec, image=""))
        try:
            self._authorize_hosts(view, service, changed)
            self._authorize_service(view, service, changed)
        except PermissionDenied:
            return False
        return True

    def _authorize_name(self, view: View, obj: Object) -> None:
        """Raise PermissionDenied unless the object's name starts with `<stack>_`, where `<stack>` is the object's
        stack.

        This keeps the operator of one stack from taking a name that another stack needs. Cluster-wide operators are
        exempt.
        """
        stack, name = stack_of(obj), unique_name(obj)
        if not name or self.may("operator") or is_member_name(stack, name):
            return
        adopts_data = isinstance(obj, Volume) and any(name in n.description.volumes for n in view.nodes())
        if adopts_data or not (_is_named_by_managers(view, obj) or self.may_name(view, stack, name)):
            raise PermissionDenied(
                f"{self.name} may not name a {kind_of(obj)} {name}: names in stack {stack} must begin with {stack}_"
            )

    def _authorize_hosts(self, view: View, before: Service | None, after: Service | None) -> None:
        """Raise PermissionDenied if the change affects what answers at a reserved host. Scaling does not."""
        # A path below the service's own `/` gets only requests that the service had already.
        known = {route.address for route in (before.routes if before else ())}
        hosts = {r.host for r in (after.routes if after else ()) if not {r.address, r.host} & known}
        # A removal counts too: it would pass the host's requests on to a wildcard.
        if (served := reserved_hosts.served_by(view, before)) and _serving_fields(before) != _serving_fields(
            after
        ):
            hosts |= served
        for reserved, setting in reserved_hosts.of_settings(view.settings).items():
            if any(hosts_overlap(host, reserved) for host in hosts):
                raise PermissionDenied(
                    f"{self.name} may not change what answers at {reserved}, which is reserved for the cluster's "
                    f"setting {setting}: this requires the admin role"
                )

    def _authorize_ports(self, view: View, before: Object | None, after: Service) -> None:
        """Raise PermissionDenied if the service publishes a port on which the nodes themselves listen, such as the SSH
        port. The service would receive the logins meant for the nodes, so only an administrator may publish such a
        port. The same holds for a new port 80 or 443 in host mode, which would receive the requests for domains."""
        if isinstance(before, Service) and before.spec.endpoint.ports == after.spec.endpoint.ports:
            return
        added = new_host_proxy_ports(before.spec if isinstance(before, Service) else None, after.spec)
        self._refuse(f"service {after.spec.name}", [f"port {port} in host mode" for port in added])
        taken = _node_ports(view)
        self._refuse(
            f"service {after.spec.name}",
            [
                f"port {port.published_port}"
                for port in after.spec.endpoint.ports
                if port.published_port in taken
            ],
        )

    def _authorize_service(self, view: View, before: Object | None, after: Service) -> None:
        """Raise PermissionDenied unless the user may create this service or make this change to it.

        If an administrator has given the service privileged access to its node, an operator may still scale and stop
        it, but may not change what it runs.
        """
        self._authorize_ports(view, before, after)
        if not self.may("operator"):
            _authorize_domains(view, before, after)
        self.authorize_secrets(
            view, (name for route in _changed_routes(before, after) for name in route.secrets)
        )
        if isinstance(before, Service) and _access_fields(view, before.spec) == _access_fields(
            view, after.spec
        ):
            return
        self.authorize_secrets(view, reserved_secrets.mounted_by(view, after.spec.task))
        mounted = before.spec.task.container.secrets if isinstance(before, Service) else ()
        for file in (file for file in after.spec.task.container.secrets if file not in mounted):
            self._refuse_reserved(file.source_name, reserved_hosts.setting_of_secret(view, file.source_id))
        self._refuse(f"service {after.spec.name}", privileges.of_task(after.spec.task))
        directories.authorize_mounts(self.name, after.spec)
        if not self.may("operator"):
            _authorize_references(view, after.spec, stack_of(after))
        for version in (before, after):
            if isinstance(version, Service):
                partners = _privileged_partners(view, version.spec.task)
                self._refuse(
                    f"service {after.spec.name}",
                    [phrase("volumes shared with {}", mention(partner)) for partner in partners],
                )

    def _refuse(self, subject: str, reasons: Sequence[str]) -> None:
        if reasons:
            raise PermissionDenied(
                phrase(
                    "{} needs more access to its node than {} may grant ({}): this requires the admin role",
                    subject,
                    self.name,
                    join(", ", reasons),
                )
            )


def _serving_fields(service: Service | None) -> object:
    """Return the parts of a service that decide how it answers requests."""
    if service is None or service.pending_delete:
        return None
    spec = service.spec
    commands = spec.pre_deploy, spec.scrub
    return replace(spec.task, force_update=0), spec.domains, spec.endpoint, spec.auto_update, commands


def _changed_routes(before: Object | None, after: Service) -> list[Route]:
    known = {route.address: route for route in (before.spec.domains if isinstance(before, Service) else ())}
    return [route for route in after.spec.domains if route != known.get(route.address)]


def _authorize_domains(view: View, before: Object | None, after: Service) -> None:
    """Raise PermissionDenied if a domain route that the service adds or changes uses a host name or a secret of another
    stack."""
    spec, stack = after.spec, stack_of(after)
    known = {route.address for route in before.spec.domains} if isinstance(before, Service) else set[str]()
    for route in _changed_routes(before, after):
        _authorize_owners(view, spec, filter(None, (view.by_name(Secret, name) for name in route.secrets)))
    for host in dict.fromkeys(route.host for route in spec.domains if route.address not in known):
        if any(
            stack_of(other) != stack and not other.pending_delete for other in view.services_at_host(host)
        ):
            raise PermissionDenied(
                f"service {spec.name} may not use the domain {host}, which a service outside stack "
                f"{stack} uses: sharing a domain requires the operator role for the whole cluster"
            )


def _is_named_by_managers(view: View, obj: Object) -> bool:
    """Return whether this is a scratch volume, a removal's restore point, a removed volume that comes back, or an
    anonymous volume for another stack's data."""
    if not isinstance(obj, Volume):
        return False
    stack = view.stack(stack_of(obj))
    names = {entry.name for point in stack.restore_points for entry in point.volumes if entry.owner}
    names.update(kept.original.name for kept in stack.members(Volume) if kept.original)
    replacement = (view.get(Volume, obj.id) or obj).replacement  # it is begun after the record is made
    if replacement and (source := replacement.source_stack):
        names.update(place.spec.name for place in list_anonymous_places(view, stack_of(obj), source))
    return obj.is_scratch or bool(obj.original) or obj.spec.name in names


def _authorize_owners(view: View, spec: ServiceSpec, used: Iterable[_Lendable]) -> None:
    stack = stack_of(spec)
    for obj in used:
        if preview := view.stack(stack).preview:
            previews.check_use(view, preview, obj)
        elif stack_of(obj) != stack and not _shared_with(obj, stack):
            raise PermissionDenied(
                f"service {spec.name} may not use {kind_of(obj)} {_name(obj)}, which is not in stack {stack}: "
                f"{describe_lending(obj, stack)}"
            )


def describe_lending(obj: _Lendable, stack: str) -> str:
    """Say how to lend an object. The other stacks in its label are none of the reader's business."""
    if stack_of(obj):  # its stack's next deploy would undo a command
        return f"to share it, add {stack} to its label {LENT_TO} in its own stack's Compose file, and deploy that"
    others = ",OTHER-STACKS" if obj.spec.labels.get(LENT_TO) else ""
    command = f"pyswarm {kind_of(obj)} update --label-add {LENT_TO}={stack}{others} {obj.spec.name}"
    return f"an administrator can share it with `{command}`"


def _authorize_references(view: View, spec: ServiceSpec, stack: str) -> None:
    """Raise PermissionDenied if a service uses objects outside its stack."""
    container = spec.task.container
    _authorize_owners(view, spec, _used(view, spec))
    for name in _unknown_volumes(view, spec):
        if not is_member_name(stack, name):
            raise PermissionDenied(
                f"service {spec.name} may not use volume {name}: names in stack {stack} must begin with {stack}_"
            )
    if any(
        SLOT_OF_LABEL in mount.volume_labels for mount in container.mounts
    ):  # its volume may be in no stack
        raise PermissionDenied(f"service {spec.name} may not use labels that assign a volume to a replica")
    for name in sharing_partners(container):
        if (partner := view.service_named(name)) and stack_of(partner) != stack:
            raise PermissionDenied(
                f"service {spec.name} may not share volumes with {name}, which is not in stack {stack}"
            )
    # A link passes on the other container's environment
    for link in container.links if workload_of(spec) is RUN else ():
        other = view.service_named(link.partition(":")[0])
        if other is None or stack_of(other) != stack:
            raise PermissionDenied(
                f"service {spec.name} may not use the link {link}: stack {stack} has no such container"
            )


def is_privileged(view: View, task: TaskSpec) -> bool:
    """Return whether the task has access that only an administrator may grant: to its node, to a reserved secret, or
    through `volumes_from` to the files of a service that has either."""
    return _has_privileges(view, task) or bool(_privileged_partners(view, task))


def _has_privileges(view: View, task: TaskSpec) -> bool:
    return bool(privileges.of_task(task) or reserved_secrets.mounted_by(view, task))


def _privileged_partners(view: View, task: TaskSpec) -> list[Service]:
    """Return the privileged services that `volumes_from` connects with the task, even indirectly."""
    partners, pending = dict[str, Service](), sharing_partners(task.container)
    while pending:
        if (name := pending.pop()) not in partners and (service := view.service_named(name)):
            partners[name] = service
            pending += sharing_partners(service.spec.task.container)
    return [partner for _, partner in sorted(partners.items()) if _has_privileges(view, partner.spec.task)]


def access_of(view: View, peer: Peer, now: float, *, allow_idle: bool = False) -> Access:
    """Return the caller and their current permissions. Raises PermissionDenied if the user no longer exists."""
    if peer.role != "user":
        return Access(name=peer.by)
    users = view.cluster.users if view.cluster is not None else ()
    if peer.session:
        access = _access_of_user(view, *_signed_in(users, peer.session, now, allow_idle))
    elif peer.author_id:
        access = _access_of_user(view, _author(users, peer.author_id))
    else:
        access = _access_of_user(view, _user_by_id(users, peer.node_id))
    return access.for_deploying() if peer.is_deploying else access


def _access_of_user(view: View, user: User, until: float = 0.0) -> Access:
    is_admin = any(grant.role == "admin" for grant in user.grants)
    grants = None if is_admin else (*_with_previews(view, user.grants), *_grant_filling(view, user))
    access = Access(name=user.name, user_id=user.identity, grants=grants, until=until)
    settings = {stack: view.stack(stack).copy_setting for stack in access.stacks("viewer")}
    withheld = (
        s for s, copy in settings.items() if copy.is_closed and not access.may("viewer", copy.original)
    )
    return replace(access, withheld=frozenset(withheld))


def _with_previews(view: View, grants: tuple[Grant, ...]) -> tuple[Grant, ...]:
    """Extend each role for a stack to the stack's previews."""
    return grants + tuple(
        replace(grant, stack=preview.stack)
        for grant in grants
        for preview in view.stack(grant.stack).previews
    )


def _grant_filling(view: View, user: User) -> Iterator[Grant]:
    """Make a deployer an operator of her temporary copies until they start: her client loads their databases."""
    for grant in (grant for grant in user.grants if grant.role == "deployer"):
        for record in view.all(StackPreviews):
            for copy in record.active if grant.covers("deployer", record.id) else ():
                if copy.is_filling and copy.creator == user.name:
                    yield Grant(role="operator", stack=copy.stack)


def viewer_of(view: View, stacks: Iterable[str]) -> Access:
    return Access(grants=_with_previews(view, tuple(Grant(role="viewer", stack=stack) for stack in stacks)))


def operator_of(stack: str) -> tuple[Grant, ...]:
    return (Grant(role="operator", stack=stack),)


def _author(users: Iterable[User], author_id: str) -> User:
    for user in users:
        if user.identity == author_id:
            return user
    raise PermissionDenied("the user who set this up was removed")


def _user_by_id(users: Iterable[User], id: str) -> User:
    for user in users:
        if user.id == id:
            return user
    raise PermissionDenied(
        "this context's user was removed, or their contexts were revoked: ask an administrator to create a "
        "new context with `pyswarm context export --user NAME`"
    )


def _signed_in(users: Iterable[User], token: str, now: float, allow_idle: bool) -> tuple[User, float]:
    """Return a session's user and expiry time."""
    digest = session_digest(token)
    for user in users:
        for session in user.sessions:
            is_open = now < session.ends or (allow_idle and now < session.limit)
            if hmac.compare_digest(session.digest, digest) and is_open:
                return user, session.ends
    raise PermissionDenied("your session has ended: sign in again")


def session_digest(token: str) -> bytes:
    """Return the SHA-256 digest that is stored in place of a session token. An unsalted hash is enough, because a token
    has 256 random bits."""
    return hashlib.sha256(token.encode()).digest()


# -------------------------------------------------------------------------------------------- stack ownership


def _shared_with(obj: Object, stack: str) -> bool:
    """Return whether a stack may use an object that it does not own: the default network, or an object that an
    administrator has shared with the stack by a label."""
    if isinstance(obj, Network) and obj.spec.name == DEFAULT_NETWORK and not stack_of(obj):
        return True
    return isinstance(obj, (Network, Volume, Secret, Config)) and is_lent_to(obj.spec.labels, stack)


def _name(obj: Object) -> str:
    return unique_name(obj) or obj.id


def _names(obj: Object) -> tuple[str, ...]:
    return stack_of(obj), _name(obj)


def _is_side_effect(changed: Changed) -> bool:
    """Return whether this is a change to a node's record that leaves its spec and role alone, and so needs no
    permission. For example, removing a volume also removes its name from the nodes' volume lists. The
    record of a stack's previews needs none either: `manager.stacks.previews` is called only after a check."""
    before, after = changed.before, changed.after
    if isinstance(changed.obj, StackPreviews):
        return True
    if not (isinstance(before, Node) and isinstance(after, Node)):
        return False
    return (before.spec, before.role) == (after.spec, after.role)


def _access_fields(view: View, spec: ServiceSpec) -> object:
    """Return the parts of a service spec that determine what its containers can access, for comparing two specs.

    For a service with privileged access to its node, the result includes further fields, such as placement, published
    ports and labels. Labels matter because templates in the spec can read them.
    """
    task, commands = spec.task, (spec.pre_deploy, spec.scrub)
    more = (
        (task.placement, spec.endpoint, spec.labels, spec.volumes_per_slot, spec.auto_update, commands)
        if is_privileged(view, task)
        else ()
    )
    return task.container, task.networks, task.runtime, task.log_driver, spec.standalone, more


NODE_PORTS = frozenset((22, *range(2375, 2382)))
"""SSH, Docker's API and the managers' default ports."""


def _node_ports(view: View) -> frozenset[int]:
    """Return the ports on which the nodes themselves listen."""
    addresses = [view.settings.ui_addr]
    for node in view.nodes():
        if node.manager_status is not None:
            addresses += [node.manager_status.addr, node.manager_status.api]
    found = (address.rpartition(":")[2] for address in addresses)
    tunnel = view.settings.data_path_port
    return (
        NODE_PORTS
        | ({tunnel, tunnel + 1} if tunnel else set[int]())
        | {int(port) for port in found if port.isdecimal()}
    )


def _used(view: View, spec: ServiceSpec) -> Iterable[_Lendable]:
    """Yield the existing objects that a service uses."""
    container = spec.task.container
    yield from filter(None, (view.get(Network, network.target) for network in spec.task.networks))
    yield from filter(None, (view.get(Secret, secret.source_id) for secret in container.secrets))
    yield from filter(None, (view.get(Config, config.source_id) for config in container.configs))
    yield from filter(None, (view.by_name(Volume, name) for name in named_volumes(spec.task)))


def _unknown_volumes(view: View, spec: ServiceSpec) -> list[str]:
    """Return the names of the volumes that the service mounts but that are not in the cluster's store.

    Such a volume either already exists on a node, or will be created when it is first mounted.
    """
    return [name for name in named_volumes(spec.task) if view.by_name(Volume, name) is None]
