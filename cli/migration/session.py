"""Runs one `pyswarm migrate` command, which moves stacks from Docker to pyswarm.

Stacks that share a network or a volume form a group, and move together. The command selects the groups, shows their
migration plan, asks for confirmation, and migrates one group after another.
"""

import itertools
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypedDict

import click

from cli.migration import report
from cli.output.results import Result
from cli.reply import can_ask
from deployer.migration import inventory as docker
from deployer.migration import planner
from deployer.migration.cutover import Cutover
from deployer.migration.inventory import Inventory
from deployer.migration.journal import Journal, Phase, Record
from deployer.migration.plan import Group, Stack, names
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Conflict, Invalid, NotFound, Unconfirmed
from pyswarm.host import durable
from pyswarm.plumbing.clock import Clock
lazy from pyswarm.client import Client

_NOTHING_LEFT = "Docker runs nothing else that can be migrated."


class PlannedStack(TypedDict):
    name: str
    notes: Sequence[str]
    blockers: Sequence[str]


class Migration(TypedDict):
    planned: Sequence[PlannedStack]
    """The selected stacks that Docker still runs."""
    migrated: Sequence[str]
    """All stacks that have been migrated from this machine, and run in pyswarm."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    journal: Journal
    clock: Clock
    stacks: Sequence[str]
    """The stacks that the user named; all if empty."""
    sockets: Mapping[str, str]
    volume_nodes: Mapping[str, str]
    output: Path
    yes: bool = False
    timeout: float | None = None

    async def show(self, client: Client | None) -> Result[Migration]:
        """Print the plan, and write the Compose files."""
        inventory, groups = await self._print_plan(client)
        for record in filter(lambda each: self._is_selected(each.group), self.journal.records()):
            click.echo(report.state_line(record))
        if not groups:
            return self._conclude(_NOTHING_LEFT)
        if missing := report.missing_cluster(inventory):
            return self._conclude(f"Nothing was changed. {missing}", groups)
        if ready := [names(group) for group in groups if not any(each.blockers for each in group)]:
            return self._conclude(
                f"Nothing was changed. To migrate: pyswarm migrate --apply {' '.join(ready)}", groups
            )
        return self._conclude(
            "Nothing was changed. Fix what is listed under Blocked, and run this again.", groups
        )

    async def apply(self, client: Client) -> Result[Migration]:
        """Migrate the selected stacks from Docker to pyswarm.

        Migrations of these stacks that were interrupted earlier are finished first. The first failure ends the run.
        """
        with self.journal.locked():
            for record in filter(lambda each: self._is_selected(each.group), self.journal.records()):
                await self._continue(client, record)
            inventory, groups = await self._print_plan(client)
            if not groups:
                return self._conclude(_NOTHING_LEFT)
            if missing := report.missing_cluster(inventory):
                raise Invalid(missing)
            if blocked := [stack.name for group in groups for stack in group if stack.blockers]:
                error = Invalid(
                    f"{', '.join(blocked)} cannot be migrated yet, so nothing was changed: fix what is listed under "
                    "Blocked, or name only the other stacks"
                )
                return replace(self._conclude("", groups), error=error)
            secrets = sorted({each.name for group in groups for stack in group for each in stack.secrets})
            reading = (
                f"Read the secrets {', '.join(secrets)} from their containers, stop" if secrets else "Stop"
            )
            self._confirm(f"{reading} {', '.join(map(names, groups))} in Docker, and continue in pyswarm?")
            for number, approved in enumerate(groups):
                group = approved
                if number:  # the earlier groups took time, and may have brought secrets that this one shares
                    inventory, current = await self._plan(client)
                    group = next((each for each in current if names(each) == names(approved)), ())
                    if not group or any(each.blockers for each in group):
                        raise Conflict(
                            f"{names(approved)} has changed in Docker since you confirmed the plan, and was not "
                            "migrated: run the command again"
                        )
                await self._migrate(client, inventory, group)
        return replace(self._conclude(f"Migrated {', '.join(map(names, groups))}"), text="")

    async def back(self, client: Client, *, carry: bool) -> Result[Migration]:
        """Undo the migration of the selected stacks: remove them from pyswarm and run them in Docker again.

        With `carry`, the data that they wrote since the migration is copied back to Docker.
        """
        with self.journal.locked():
            records = self.journal.records()
            known = [stack.name for record in records for stack in record.group]
            if unknown := [each for each in self.stacks if each not in known]:
                raise NotFound(
                    f"{unknown[0]} was not migrated from this machine{did_you_mean(unknown[0], known)}"
                )
            records = [each for each in records if self._is_selected(each.group)]
            if not records:
                raise NotFound("no stack was migrated from this machine")
            data = "with the data written since" if carry else "WITHOUT the data written since"
            self._confirm(
                f"Remove {', '.join(names(each.group) for each in records)} from pyswarm, and continue in Docker with "
                f"the settings from before the migration and {data}?"
            )
            for record in records:
                await self._cutover(client, record).revert(copy_back=carry)
        return replace(
            self._conclude(f"Back in Docker: {', '.join(names(each.group) for each in records)}"), text=""
        )

    def _conclude(self, message: str, groups: Sequence[Group] = ()) -> Result[Migration]:
        planned = [
            PlannedStack(name=stack.name, notes=stack.notes, blockers=stack.blockers)
            for group in groups
            for stack in group
        ]
        done = (record for record in self.journal.records() if record.phase == Phase.MIGRATED)
        migrated = [stack.name for record in done for stack in record.group]
        return Result(message, Migration(planned=planned, migrated=migrated))

    async def _continue(self, client: Client, record: Record) -> None:
        if record.phase == Phase.STARTING:
            await self._cutover(client, record).continue_start(self.timeout)
        elif record.phase == Phase.STOPPING:
            # Run the stack on Docker again while the copy is repeated, which may take long.
            _print(
                f"The migration of {names(record.group)} was interrupted before pyswarm ran it, and starts over"
            )
            await self._cutover(client, record).revert(copy_back=False)
        elif record.phase == Phase.MIGRATED:
            click.echo(report.state_line(record))
        else:
            raise Conflict(report.state_line(record))

    async def _migrate(self, client: Client, inventory: Inventory, group: Group) -> None:
        async def plan_again() -> Sequence[Group]:
            return (await self._plan(client))[1]

        engines = tuple(machine.engine for machine in inventory.machines)
        record = Record(group=group, engines=engines, phase=Phase.STOPPING)
        await self._cutover(client, record).migrate(inventory, plan_again, self.timeout)

    def _cutover(self, client: Client, record: Record) -> Cutover:
        return Cutover(client, self.journal, record, self.clock, _print)

    async def _plan(self, client: Client | None) -> tuple[Inventory, list[Group]]:
        inventory = await docker.read(client, self.sockets)
        moved = [stack.name for record in self.journal.records() for stack in record.group]
        return inventory, planner.plan(inventory, await docker.read_target(client), self.volume_nodes, moved)

    async def _print_plan(self, client: Client | None) -> tuple[Inventory, list[Group]]:
        """Print the migration plan for the selected stacks.

        Returns the inventory of Docker's objects, and the selected stacks in groups that must migrate together.
        """
        inventory, all_groups = await self._plan(client)
        known = [
            s.name
            for group in (*all_groups, *(record.group for record in self.journal.records()))
            for s in group
        ]
        if unknown := [each for each in self.stacks if each not in known]:
            raise NotFound(f"Docker runs no stack or project {unknown[0]}{did_you_mean(unknown[0], known)}")
        volumes = {name for machine in inventory.machines for name in machine.volumes}
        if unknown := sorted(self.volume_nodes.keys() - volumes):
            raise NotFound(f"--volume-node: Docker has no volume {unknown[0]}")
        groups = [each for each in all_groups if self._is_selected(each)]
        if client is not None and not report.missing_cluster(inventory):
            groups = [await planner.validated(client, each, inventory) for each in groups]
        sizes = await docker.volume_sizes(client, inventory) if groups else {}
        for group in groups:
            for stack in group:
                click.echo("\n".join(report.stack_lines(stack, group, sizes, self._write(stack))))
        moved = [record.group for record in self.journal.records()]
        for line in report.left_behind_lines(planner.left_behind(inventory, [*all_groups, *moved])):
            click.echo(line)
        return inventory, groups

    def _is_selected(self, group: Group) -> bool:
        return not self.stacks or any(each.name in self.stacks for each in group)

    def _write(self, stack: Stack) -> str:
        """Write a generated Compose file, and return its path. An existing file with different content is renamed to
        `compose.yml.N`, not overwritten."""
        if not stack.compose_file:
            return ""
        path = self.output / stack.name.replace("/", "-").lstrip(".") / "compose.yml"
        if path.exists() and path.read_bytes() != stack.compose_file.encode():
            previous = (path.with_name(f"compose.yml.{number}") for number in itertools.count(1))
            durable.rename(path, next(each for each in previous if not each.exists()))
        path.parent.mkdir(parents=True, exist_ok=True)
        with open(
            path, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)
        ) as file:  # private, because it has the environment variables
            file.write(stack.compose_file.encode())
        return str(path)

    def _confirm(self, question: str) -> None:
        if self.yes:
            return
        if not can_ask():
            raise Unconfirmed(f"cannot ask {question!r} without a terminal: add --yes to confirm")
        click.confirm(question, abort=True)


def _print(text: str) -> None:
    with suppress(OSError):  # a closed terminal must not stop a cutover
        click.echo(text)
