"""Records who set each of a stack's stored inputs, and limits a deploy to the rights of those authors. Does no I/O.

An input is something stored with a stack that shapes a later deploy by another user: a variable (or its removal), an
env file, a registry login, the git secret or the git connection. It keeps the role that its author had when setting it.
An input without a recorded author may be the work of any of the stack's operators.

Rollbacks and image updates read no inputs: they reuse specs that passed this check when they were deployed."""

import posixpath
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace

from manager.auth.rbac import Access
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from pyswarm.api import PLAN_ATTEMPT, PRIVILEGED_PLAN_ATTEMPT, DeployRequest, GitInputs, StackSources
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.images.references import registry_of
from pyswarm.objects import GitSource, Grant, InputAuthor, Secret, Service
from pyswarm.status.phrases import phrase

Authors = tuple[InputAuthor, ...]

MAX_NAME_BYTES = 512 * 1024
"""The maximum total size of the names of a stack's inputs, including those of removed variables."""
_READS_DOTENV = re.compile(rb"(?<![\w.-])\.env(?![\w.-])")
_WORD = re.compile(rb"\w+")


class InputDenied(PermissionDenied):
    """The caller may make a change, but the author of one of its inputs may not."""


# -------------------------------------------------------------------------------------------------- recording


def recorded(view: View, stack: str) -> Authors:
    holder = view.stack(stack).repository or view.stack(stack).variables
    return holder.authors if holder else ()


def credited(authors: Authors, access: Access, stack: str, names: Collection[str]) -> Authors:
    """Return `authors` with the caller as the author of the named inputs (see `GitInputs.names`)."""
    new = _author(access, stack)
    others = without(authors, names)
    earlier = [name for author in others if replace(author, inputs=()) == new for name in author.inputs]
    authors = (
        *(author for author in others if replace(author, inputs=()) != new),
        replace(new, inputs=tuple(sorted({*earlier, *names}))),
    )
    if sum(len(name.encode()) for author in authors for name in author.inputs) > MAX_NAME_BYTES:
        raise Invalid(
            t"the names of the variables of stack {stack}, with those that operators have removed, would exceed "
            t"{MAX_NAME_BYTES >> 10} KiB: as an administrator, run `pyswarm stack env unset {stack} --all`"
        )
    return without(authors, ())


def without(authors: Authors, names: Collection[str]) -> Authors:
    dropped = set(names)
    kept = (replace(each, inputs=tuple(n for n in each.inputs if n not in dropped)) for each in authors)
    return tuple(author for author in kept if author.inputs)


def named(authors: Authors, kind: str) -> set[str]:
    """Return the recorded inputs of one kind, such as "variable", without that prefix."""
    names = (name for author in authors for name in author.inputs)
    return {name.removeprefix(f"{kind} ") for name in names if name.startswith(f"{kind} ")}


def credit_git_secrets(tx: Transaction, access: Access) -> None:
    """Record the caller as the author of each git secret that the transaction has replaced."""
    created = {c.after.spec.name for c in tx.changes if c.before is None and isinstance(c.after, Secret)}
    for source in list(tx.view.all(GitSource)) if created else ():
        if (name := source.settings.secret) in created:
            tx.put(
                replace(source, authors=credited(source.authors, access, source.id, [f"git secret {name}"]))
            )


def own_logins(authors: Authors, access: Access, inputs: GitInputs) -> dict[str, str]:
    """Return the registry logins that the caller may pass to files of their choice."""
    own = named(tuple(author for author in authors if author.user_id == access.user_id), "registry login")
    return {host: login for host, login in inputs.logins.items() if access.everything or host in own}


def _author(access: Access, stack: str) -> InputAuthor:
    role = "admin" if access.everything else "operator"
    grant = Grant(role=role, stack="" if access.may("operator") else stack)
    return InputAuthor(name=access.name, user_id=access.user_id, grant=grant)


def operators(view: View, stack: str, inputs: GitInputs) -> Authors:
    """Return the authors who were not administrators. Inputs without a record go to the stack's weakest operator."""
    authors = recorded(view, stack)
    unknown = inputs.names() - {name for author in authors for name in author.inputs}
    users = [Access(grants=user.grants) for user in (view.cluster.users if view.cluster else ())]
    possible = [user for user in users if user.may("operator", stack) and not user.may("admin")]
    if unknown and possible:
        weakest = min(possible, key=lambda user: user.may("operator"))
        authors = (*authors, replace(_author(weakest, stack), inputs=tuple(sorted(unknown))))
    return tuple(author for author in authors if author.grant.role != "admin")


def display_name(author: InputAuthor) -> str:
    return author.name or "an unrecorded user"


# -------------------------------------------------------------------------------------------------- enforcing


@dataclass(frozen=True, slots=True)
class LimitedAccess(Access):
    """The permissions of a deploy: it may make a change only if its caller and each of `authors` may."""

    stack: str = ""
    authors: Authors = ()
    inputs: GitInputs = field(default_factory=GitInputs, repr=False)

    def authorize(self, view: View, changes: Iterable[Changed]) -> None:
        changes = list(changes)
        Access.authorize(self, view, changes)
        for author in self.authors:
            try:
                Access(author.name or "an operator", author.user_id, (author.grant,)).authorize(view, changes)
                self._authorize_logins(author, changes)
            except PermissionDenied as error:
                raise InputDenied(
                    phrase("{}. {}", error, explanation(self.stack, author, self.inputs))
                ) from None

    def _authorize_logins(self, author: InputAuthor, changes: Sequence[Changed]) -> None:
        """Keep an operator's variable from choosing the registry for which a service gets another user's login."""
        own = {self.inputs.logins.get(host) for host in named((author,), "registry login")}
        values = [self.inputs.variables.get(name, "") for name in named((author,), "variable")]
        for before, after in (changed.of(Service) for changed in changes):
            if after is None or not after.spec.task.registry_auth or after.spec.task.registry_auth in own:
                continue
            registry = registry_of(after.spec.task.container.image)
            if before is None:
                chosen = any(registry in value for value in values)
            else:
                chosen = registry != registry_of(before.spec.task.container.image)
            if chosen:
                raise PermissionDenied(
                    f"service {after.spec.name} would get another user's login for {registry}"
                )


def limited(view: View, access: Access, request: DeployRequest, inputs: GitInputs) -> LimitedAccess:
    """Return the caller's permissions, limited to those of the authors of the stored `inputs` that the deploy uses."""
    authors = operators(view, request.stack, inputs)
    if not (access.everything or request.release.git_attempt):
        authors = tuple(author for author in authors if author.user_id != access.user_id)
    if authors:
        names = {name for author in authors for name in author.inputs}
        authors = without(authors, names - _used(request, inputs, authors))
    return LimitedAccess(
        access.name,
        access.user_id,
        access.grants,
        access.until,
        request.stack,
        authors,
        inputs,
        held=access.held,
    )


def explanation(stack: str, author: InputAuthor, inputs: GitInputs) -> str:
    """Return the sentences that name an author's inputs, and say how an administrator approves them."""
    variables = named((author,), "variable")
    present, removed = (
        sorted(variables & inputs.variables.keys()),
        sorted(variables - inputs.variables.keys()),
    )
    others = [name for name in author.inputs if not name.startswith("variable ")]
    uses = [
        *(f"variable {name}" for name in present),
        *(f"the removal of variable {name}" for name in removed),
        *others,
    ]
    remedies = {
        f"`pyswarm stack env set {stack} {' '.join(f'{name}=VALUE' for name in present[:10])}`": present,
        f"`pyswarm stack env unset {stack} {' '.join(removed[:10])}`": removed,
        "`pyswarm stack deploy --git` and the same inputs": others,
    }
    return (
        f"The deploy has only the rights of {display_name(author)}, who set what it uses: {', '.join(uses[:10])}"
        f"{', ...' if uses[10:] else ''}. To approve that, an administrator sets it again with "
        + ", and ".join(command for command, needed in remedies.items() if needed)
    )


def _used(request: DeployRequest, inputs: GitInputs, authors: Authors) -> set[str]:
    """Return the names of the inputs that may have shaped the request.

    The loader reports which stored values it took. It cannot report a removed variable, and in a deploy from git it
    gets some variables through files, so those count wherever a file mentions them."""
    release = request.release
    sources = release.sources or StackSources()
    text = b"\n".join(file.data for file in sources.files if file.kind == "file")
    variables = named(authors, "variable")
    removed = variables - inputs.variables.keys() - (sources.variables.keys() - set(sources.stored_variables))
    used = GitInputs()
    if release.git_attempt:
        read = {posixpath.basename(file.name) for file in sources.files}
        logins = {spec.task.registry_auth for spec in request.services}
        used = GitInputs(
            env_files=tuple(file for file in inputs.env_files if posixpath.basename(file.name) in read),
            logins={host: login for host, login in inputs.logins.items() if login in logins},
        )
    words = set(_WORD.findall(b"\n".join((text, *(file.data for file in used.env_files)))))
    taken = {
        name
        for name in (variables if release.git_attempt else removed if sources.files else ())
        if words.issuperset(_WORD.findall(name.encode()))
        or name == "HOME"
        or name.startswith(("PWD", "COMPOSE_"))
    }
    if b"env_file" in words and _READS_DOTENV.search(text):
        taken |= removed
    names = used.names() | {f"variable {name}" for name in (*sources.stored_variables, *taken)}
    if request.dry_run and release.git_attempt in (PLAN_ATTEMPT, PRIVILEGED_PLAN_ATTEMPT):
        return names - set(release.git_given)
    if release.git_attempt:
        names |= {f"git secret {name}" for name in named(authors, "git secret")}
    return names
