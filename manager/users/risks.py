"""Finds what stops when a user is removed or loses her credentials or a role, and what she was able to read."""

from collections.abc import Iterable, Iterator

from manager.core.sealed import inputs_of
from manager.core.staged import Staged
from manager.core.state import View
from pyswarm.docker import human
from pyswarm.docker.labels import is_lent_to
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster, GitSource, Object, PersonRole, Reason, StackVariables, User
from pyswarm.specs import base_name
from pyswarm.status.risks import RiskCode, new_risk

MAX_LISTED = 10
"""The most names in one list of a message."""


def find_last_admin(staged: Staged) -> Iterator[Reason]:
    """Find the only administrator who gives up her own role. Nothing delays another person's revocation of it."""
    users = staged.view.cluster.users if staged.view.cluster else ()
    for before, _ in list_changed(staged):
        if before.name == staged.tx.by and _is_admin(before) and not any(map(_is_admin, users)):
            text = (
                f"you, {before.name}, are the only administrator, and could not undo this: only root on a manager "
                "could make a new one. First give another user the admin role"
            )
            yield new_risk(RiskCode.LAST_ADMIN_LEAVES, text, user=before.name)


def _is_admin(user: User) -> bool:
    return any(grant.role == "admin" for grant in user.grants)


def find_ended_credentials(staged: Staged) -> Iterator[Reason]:
    now = staged.tx.now
    for before, after in _list_revoked(staged):
        ended: list[str] = []
        if contexts := _join(context.name for context in before.contexts if context.expires_at > now):
            ended.append(f"contexts ({contexts})")
        if any(max(session.ends, session.limit) > now for session in before.sessions):
            ended.append("sessions")
        if ended:
            text = f"the {' and '.join(ended)} of {before.name} stop working"
            if after and after.password:
                text += f". The password still works: `pyswarm user password {before.name}` changes it"
            yield new_risk(RiskCode.CREDENTIALS_END, text, user=before.name)


def find_ended_deploys(staged: Staged) -> Iterator[Reason]:
    for before, after in list_changed(staged):
        ended = _list_deployed_stacks(staged.view, before) - _list_deployed_stacks(staged.view, after)
        for stack in sorted(ended):
            text = (
                f"stack {stack} is no longer deployed from git, because {before.name} connected its repository: "
                "as another user, reconnect it with `pyswarm stack deploy --git`"
            )
            yield new_risk(RiskCode.GIT_DEPLOYS_END, text, user=before.name, stack=stack)


def find_continued_deploys(staged: Staged) -> Iterator[Reason]:
    """Find the repositories that outlast a revocation. The thief of a credential may have connected one."""
    for before, after in _list_revoked(staged):
        if stacks := _join(_list_deployed_stacks(staged.view, after)):
            text = (
                f"the repositories that {before.name} connected are still deployed, to {stacks}: if a credential "
                "was stolen, check them with `pyswarm stack git ls`"
            )
            yield new_risk(RiskCode.GIT_DEPLOYS_CONTINUE, text, user=before.name, stacks=stacks)


def find_known_secrets(staged: Staged) -> Iterator[Reason]:
    """Find the confidential values that the user's roles let her read. Reads are not recorded, so all of them count."""
    for before, _ in _list_revoked(staged):
        if known := "; ".join(_describe_readable(staged, before)):
            text = f"rotate what {before.name} was able to read: {known}"
            yield new_risk(RiskCode.SECRETS_KNOWN, text, user=before.name)


def _describe_readable(staged: Staged, user: User) -> Iterator[str]:
    view, factory = staged.view, staged.factory

    is_admin = _is_admin(user)
    operated = [grant.stack for grant in user.grants if grant.role in ("deployer", "operator")]

    def operates(obj: Object) -> bool:
        return _has_role(view, user, "deployer", obj)

    # Whoever deploys reads a secret by mounting it, which she may also do with one that is lent to her stack.
    secrets = (
        secret
        for secret in view.secrets()
        if is_admin or not secret.reserved_for
        if operates(secret) or any(is_lent_to(secret.spec.labels, stack) for stack in operated)
    )
    services = (service for service in view.services() if _has_role(view, user, "viewer", service))
    variables = list(filter(operates, view.all(StackVariables)))
    repositories = [source for source in view.all(GitSource) if operates(source) and not source.preview_of]
    stacks = {record.id for record in (*variables, *repositories)}
    with_variables = (stack for stack in stacks if factory and inputs_of(view, factory, stack).names())
    names_by_title = {
        "the secrets": (base_name(secret.spec) for secret in secrets),
        "passwords in the environment of": (s.spec.name for s in services if s.spec.task.container.env),
        "the stored variables of": with_variables,
        "the values in the SOPS files of": (record.id for record in variables if record.age_key),
        "the webhook secret of": (source.id for source in repositories if source.webhook_key),
    }
    for title, names in names_by_title.items():
        if listed := _join(names):
            yield f"{title} {listed}"
    if is_admin:
        yield "the join tokens (`pyswarm swarm join-token --rotate`)"
        if view.cluster and view.cluster.unlock_key:
            yield "the unlock key (`pyswarm swarm unlock-key --rotate`)"


def _list_deployed_stacks(view: View, user: User | None) -> set[str]:
    """Return the stacks whose commits are deployed with this user's roles."""
    if user is None:
        return set()
    return {
        source.id
        for source in view.all(GitSource)
        if user.identity == source.author_id
        and not source.preview_of
        and _has_role(view, user, "operator", source)
    }


def _has_role(view: View, user: User, role: PersonRole, obj: Object) -> bool:
    stack = view.stack(stack_of(obj))
    return any(grant.covers(role, name) for grant in user.grants for name in (stack.name, stack.owner))


def list_changed(staged: Staged) -> Iterator[tuple[User, User | None]]:
    """Yield each changed user as she was, and as she is unless she is removed."""
    for before, after in staged.updated(Cluster):
        remaining = {user.identity: user for user in after.users}
        for user in before.users:
            if (changed := remaining.get(user.identity)) != user:
                yield user, changed


def _list_revoked(staged: Staged) -> Iterator[tuple[User, User | None]]:
    return ((before, after) for before, after in list_changed(staged) if not after or after.id != before.id)


def _join(names: Iterable[str]) -> str:
    return human.list_first(sorted(set(names)), MAX_LISTED)
