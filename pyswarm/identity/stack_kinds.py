"""Names the kind of a stack, and lists the rules of each kind. Does no I/O.

The managers and the deploy library ask `RULE.holds(kind)` instead of testing for a preview or a repository."""

from dataclasses import dataclass
from enum import Enum


class StackKind(Enum):
    FILES = "From files"
    GIT = "From git"
    PREVIEW = "Preview"


FILES, GIT, PREVIEW = StackKind


@dataclass(frozen=True, slots=True)
class Rule:
    statement: str
    kinds: set[StackKind]

    def holds(self, kind: StackKind) -> bool:
        return kind in self.kinds


REPORTS_PROBLEMS = Rule("Notifications report its failed deploys and its problems", {FILES, GIT})
IS_BACKED_UP = Rule("Backups include its volumes and built images", {FILES, GIT})
KEEPS_IMAGE_COPIES = Rule("Other nodes keep copies of its built images", {FILES, GIT})
BUILDS_IN_SANDBOX = Rule("By default, even an administrator's builds run in a sandbox", {GIT, PREVIEW})
IS_ALWAYS_CONFINED = Rule("No role or option lets its builds leave the sandbox", {PREVIEW})
BUILDS_GET_LOGINS = Rule("Its builds get registry logins, which a Dockerfile could read", {FILES, GIT})
IS_ALWAYS_PRUNED = Rule("A deploy removes the services that its files lack, without `--prune`", {PREVIEW})
GETS_GIT_INPUTS = Rule("It gets the variables and env files that were stored with the repository", {GIT})
CHOOSES_REPOSITORY = Rule("You can connect it to a repository, and pause that connection", {FILES, GIT})
HAS_OWN_KEY = Rule("It can have its own key for encrypted files", {FILES, GIT})
MAY_REPEAT_NAMES = Rule("An operator may give its services the DNS names of another stack's", {PREVIEW})


def classify_stack(*, is_preview: bool, from_git: bool = False) -> StackKind:
    """Return the kind. A branch's preview is a preview, although it comes from git."""
    if is_preview:
        return PREVIEW
    return GIT if from_git else FILES
