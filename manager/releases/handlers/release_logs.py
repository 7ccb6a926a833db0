"""The Control service's method that reads the log of a revision or git commit."""

from dataclasses import dataclass

from manager.auth.rbac import access_of
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.state import View
from manager.history.releases import ReleaseHistory
from manager.releases import logs
from manager.releases.git.follower import GitFollower
from manager.releases.supervisor import RevisionSupervisor
from pyswarm.api import DeployRequest, LogSection, ReleaseLog, ReleaseLogRequest
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.objects import GitSource, StackRevision
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.stacks.revisions import in_progress, with_broken_commits
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class ReleaseLogService:
    controller: Controller
    factory: ObjectFactory
    clock: Clock
    supervisor: RevisionSupervisor
    follower: GitFollower
    dropped: ReleaseHistory

    async def read(self, request: ReleaseLogRequest, peer: Peer) -> ReleaseLog:
        stack = request.stack

        def read_history(view: View) -> list[StackRevision]:
            access = access_of(view, peer, self.clock.now())
            access.authorize_stack(view, DeployRequest(stack=stack))
            access.authorize_data(stack)
            return with_broken_commits(stack, view.revisions(stack), list(view.all(GitSource)))

        history = await self.controller.read_latest(read_history)
        pending = self.follower.preparations.get(stack)
        if pending is not None and not request.number and pending.commit.startswith(request.commit):
            section = LogSection(phase="build", text=pending.log.text)
            return ReleaseLog(commit=pending.commit, sections=(section,), running=True)
        try:
            revision = _select(history, request)
        except NotFound:
            if (release := await self.dropped.find(request)) is None:
                raise
            number, commit, packed = release
            return ReleaseLog(number=number, commit=commit, sections=logs.unpack(self.factory, packed))
        sections = logs.unpack(self.factory, revision.log)
        if revision.state == "pre_deploy":
            sections = (*sections, await self.supervisor.command_log(revision))
        return ReleaseLog(
            number=revision.number, commit=revision.commit, sections=sections, running=in_progress(revision)
        )


def _select(history: list[StackRevision], request: ReleaseLogRequest) -> StackRevision:
    """Return the requested entry. A rollback builds nothing, so it is selected only by its number."""
    if not history:
        raise NoSuchObject("stack", request.stack)
    for revision in reversed(history):
        eligible = revision.number == request.number if request.number else not revision.restores
        if eligible and revision.commit.startswith(request.commit):
            return revision
    wanted = f"revision {request.number}" if request.number else f"deploy of commit {request.commit}"
    wanted = wanted if request.number or request.commit else "deploy"
    raise NotFound(t"stack {request.stack} has no {wanted}: see `pyswarm stack history {request.stack}`")
