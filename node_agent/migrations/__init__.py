"""Brings the files of earlier releases into today's form, so that all other code knows only that form.

The agent calls `migrate` before it creates its components. The file `migrations` counts the migrations that are done.

To add a migration, append a function to `steps.MIGRATIONS`, and raise `NEWEST`. The function:

- leaves today's form alone, so it is safe to repeat, and completes the work of a call that was killed at any point;
- raises unless all of its work is done and on the disk;
- does not depend on another migration, because the agent goes on after one has failed;
- leaves each file readable for the previous release, to which a failed upgrade returns;
- is quick, because the node sends no heartbeat meanwhile, and disturbs no running container.

Some forms cannot be migrated once, and are converted by the function that reads them: those of volumes, whose disk may
be absent, of running containers, and of what backups and other nodes send."""

import logging
from pathlib import Path

from pyswarm.host import durable, json_records

log = logging.getLogger(__name__)

NEWEST = 6
"""The length of `steps.MIGRATIONS`. It is repeated here so that an up-to-date agent need not import that module."""


def migrate(state: Path) -> None:
    """Run the missing migrations on the agent's state directory. Blocks.

    A failure is only logged, and the next start tries again: an agent on a full disk must start to free space."""
    record = state / "migrations"
    done = json_records.read(record, int) or 0
    if done == NEWEST:
        return
    try:
        if done not in range(NEWEST):
            # After a rollback, this release writes its own forms again, so the next one must repeat its migrations.
            durable.remove(record)
            done = 0
        is_new = not any(state.iterdir())
        reached = NEWEST if is_new else _run_after(done, state)
        if reached != done:
            durable.write(record, str(reached).encode())
    except OSError as error:
        log.warning(
            "cannot record the migrations of %s, will repeat them at the next start: %s", state, error
        )


def _run_after(done: int, state: Path) -> int:
    """Run the migrations after the first `done`, and return the number up to which all have succeeded."""
    from node_agent.migrations.steps import MIGRATIONS

    reached = len(MIGRATIONS)
    for position, migration in enumerate(MIGRATIONS[done:], done):
        try:
            migration(state)
        except Exception:
            log.exception("migration %s has failed, will retry at the next start", migration.__name__)
            reached = min(reached, position)
    return reached
