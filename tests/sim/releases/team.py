"""The users of one history, and the things that they do at random. Their commands run concurrently."""

import asyncio
import itertools
import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from pathlib import Path

from deployer.deployment import Deployment, Options
from deployer.events import ignore
from deployer.loading import load
from deployer.rollout import Rollout
from manager.store import Change, Delete, Put
from pyswarm.api import ChangeGitRequest, ConnectGitRequest, GitInputs, Release
from pyswarm.client import Client
from pyswarm.errors import NotFound, PyswarmError, Unavailable
from pyswarm.objects import GitSettings, Service, StackRevision
from pyswarm.specs import ServiceSpec, with_container
from tests.sim.releases import invariants
from tests.sim.releases.cluster import ReleaseCluster
from tests.sim.releases.model import Request, StackModel, now
from tests.sim.releases.outside import Images, Repository
from tests.sim.releases.project import POLL_SECONDS, SERVICES, STACKS, Project, digest_of


class Team:
    def __init__(self, seed: int, directory: Path, group: asyncio.TaskGroup, log: list[str]) -> None:
        self.rng = random.Random(seed)
        self.stacks = {name: StackModel(name) for name in STACKS}
        self.repository, self.images = Repository(), Images()
        self.cluster = ReleaseCluster(seed, directory, group, self.images, self._check_commit)
        self._directory, self._group, self._log = directory, group, log
        self._project = Project()
        self._numbers = itertools.count(1)

    def record(self, text: str) -> None:
        self._log.append(f"{now():9.2f}  {text}")

    def _check_commit(self, changes: Sequence[Change]) -> None:
        written = [change.obj for change in changes if isinstance(change, Put)]
        for stack in self.stacks.values():
            step, ended = stack.observe(written)
            for release in ended:
                self.record(f"  {release} {release.record.state} {release.record.reason or ''}")
                invariants.check_outcome(stack, release)
            if step is not None:
                self.record(f"  {step.release or stack.name}: {step.after.versions} {step.after.replicas}")
                invariants.check_step(stack, step, self.images.published)
        for obj in (change.obj for change in changes if isinstance(change, Delete)):
            if isinstance(obj, StackRevision):
                invariants.check_forgotten(self.stacks[obj.stack], obj)

    def announce(self, stack: StackModel, request: Request, details: object = "") -> None:
        """Add a request to the model. Each has its own user, whose name identifies it in the stack's history."""
        request.user = f"{request.kind}{next(self._numbers)}"
        request.api_images.add(self.images.published[-1])
        stack.requests.append(request)
        self.record(f"{request.user} on {stack.name} {request.service} {details}")

    def _start(
        self,
        stack: StackModel,
        request: Request,
        command: Callable[[Client], Awaitable[object]],
        details: object = "",
    ) -> None:
        async def run() -> None:
            try:
                async with self.cluster.client(request.user) as client:
                    await command(client)
            except PyswarmError as error:
                request.result = "disconnected" if isinstance(error, Unavailable) else "failed"
                self.record(f"{request.user} {request.result}: {' '.join(str(error).split())[:200]}")
            else:
                request.result = "succeeded"
                self.record(f"{request.user} succeeded")
            request.ended_at = now()

        self.announce(stack, request, details)
        self._group.create_task(run())

    def _name(self, *kinds: str) -> str:
        return f"{self.rng.choice(kinds)}{next(self._numbers)}"

    def _edit_project(self) -> Project:
        choice = self.rng.choice
        code = {
            "code": self._name("good", "good", "good", "slow", "crash", "crash", "crash", "unbuildable"),
            "build_seconds": choice((0.5, 0.5, 4.0, 12.0)),
            "migration": choice(("",) * 8 + ("pass",) * 5 + ("fail", "hang")),
        }
        api = {"api_tag": choice(("latest", self._name("good", "crash")))}
        config, replicas = {"config": self._name("config")}, {"replicas": choice((1, 2))}
        self._project = replace(
            self._project, **choice((code, code, code | api, code | replicas, api, config, {}))
        )
        return self._project

    # ------------------------------------------------------------------------------------ actions

    async def create(self, stack: StackModel) -> None:
        """Deploy the first release, by hand or by connecting the repository."""
        if self.rng.random() < 0.5:
            self._deploy(stack, Request("deploy", project=self._project))
            return
        settings = GitSettings(url="https://git.invalid/shop.git", follow=True, poll=POLL_SECONDS)
        inputs = GitInputs(variables={"STAGE": stack.name})
        await self.cluster.client("owner").connect_git(
            ConnectGitRequest(stack=stack.name, settings=settings, inputs=inputs)
        )

    async def deploy(self, stack: StackModel) -> None:
        atomic, timeout = self.rng.random() < 0.5, self.rng.choice((None, None, 40.0))
        self._deploy(stack, Request("deploy", project=self._edit_project(), atomic=atomic, timeout=timeout))

    def _deploy(self, stack: StackModel, request: Request) -> None:
        async def command(client: Client) -> None:
            assert request.project is not None
            request.project.write(self._directory)
            loaded = load(
                self._directory / "compose.yml", stack_name=stack.name, environ={"STAGE": stack.name}
            )
            # Half of the deploys are rounds of --watch.
            release = Release(atomic=request.atomic, from_watch=int(request.user[-1]) % 2 == 0)
            options = Options(logins={}, release=release, timeout=request.timeout)
            deployment = await Deployment.prepare(client, loaded, options)
            await deployment.make_ready()
            response = await deployment.submit()
            request.revision = response.stack_revision.number
            await deployment.wait(response)

        self._start(
            stack, request, command, f"{request.project} atomic={request.atomic} timeout={request.timeout}"
        )

    async def push(self, stack: StackModel) -> None:
        """Push a commit for both stacks. One in three changes nothing."""
        repository = self.repository
        repository.push(
            repository.commits[repository.newest] if self.rng.random() < 1 / 3 else self._edit_project()
        )
        self.record(f"commit {repository.newest[:7]}: {repository.commits[repository.newest]}")

    async def publish_image(self, stack: StackModel) -> None:
        image = self._name("good", "crash")
        self.images.published.append(image)
        for request in (request for model in self.stacks.values() for request in model.requests):
            request.api_images.add(image)
        self.record(f"api:latest is {image}")

    async def add_variable(self, stack: StackModel) -> None:
        variable = f"{self._name('EDIT')}=1"
        request = Request("edit", service=self.rng.choice(SERVICES))
        self._amend(
            stack, request, lambda spec: with_container(spec, env=(*spec.task.container.env, variable))
        )

    async def set_image(self, stack: StackModel) -> None:
        name = self._name("good", "crash")
        image = f"registry.invalid/api:{name}@{digest_of(name)}"
        self._amend(stack, Request("edit", service="api"), lambda spec: with_container(spec, image=image))

    async def scale(self, stack: StackModel) -> None:
        request = Request("scale", service=self.rng.choice(SERVICES))
        self._amend(
            stack,
            request,
            lambda spec: replace(spec, mode=replace(spec.mode, replicas=spec.mode.replicas % 3 + 1)),
        )

    def _amend(
        self, stack: StackModel, request: Request, change: Callable[[ServiceSpec], ServiceSpec]
    ) -> None:
        async def command(client: Client) -> None:
            await client.amend(await client.get(Service, f"{stack.name}_{request.service}"), change)

        self._start(stack, request, command)

    async def roll_back(self, stack: StackModel) -> None:
        request = Request("rollback", number=self.rng.choice((0, 0, self.rng.choice(list(stack.releases)))))

        async def command(client: Client) -> None:
            revision = (await client.rollback_stack(stack.name, request.number)).stack_revision
            request.revision = revision.number
            await Rollout(client, ignore).follow(revision)

        self._start(stack, request, command, f"to {request.number or 'the last good revision'}")

    async def resume_git(self, stack: StackModel) -> None:
        request = ChangeGitRequest(stack=stack.name, action="resume")
        self._start(stack, Request("resume"), lambda client: client.change_git(request))

    async def cancel(self, stack: StackModel) -> None:
        async def command(client: Client) -> None:
            unfinished = [release for release in stack.releases.values() if not release.record.finished_at]
            try:
                await client.cancel_release(stack.name)
            except NotFound:
                self.record("nothing to cancel")
            invariants.check_cancelled(unfinished)

        self._start(stack, Request("cancel"), command)

    async def change_leader(self, stack: StackModel) -> None:
        self.record("the leader dies")
        await self.cluster.kill_leader()
        await asyncio.sleep(self.rng.uniform(0.1, 3.0))
        await self.cluster.elect_leader()


ACTIONS = {
    Team.deploy: 7,
    Team.push: 4,
    Team.publish_image: 2,
    Team.add_variable: 3,
    Team.set_image: 1,
    Team.scale: 2,
    Team.roll_back: 2,
    Team.resume_git: 1,
    Team.cancel: 2,
    Team.change_leader: 2,
}
"""The weight of each action."""
