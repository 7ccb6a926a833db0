"""Faults that releases once had, each with the invariant and a seed that find it.

`python -m tests.sim.releases.mutants` searches for new seeds, after a change has altered the histories.
"""

import sys
from dataclasses import replace

from deployer.rollout import Rollout
from pyswarm.objects import StackRevision
from pyswarm.remote import releases
from pyswarm.rules.stacks.repositories import commit_status
from pyswarm.rules.stacks.revisions import current
from tests.sim.releases.history import play
from tests.sim.seeded_mutants import Mutant, print_seeds


async def _ignore_outcome(rollout: Rollout, revision: StackRevision, *_: object) -> None:
    await releases.outcome(rollout.client, revision.stack, revision.number)


MUTANTS = {
    "a built image is deployed by its tag": Mutant(
        "identity", "deployer.deployment.with_built_images", lambda specs, _: specs, seed=4
    ),
    "an older deploy overwrites a newer one": Mutant(
        "order", "manager.releases.order.check", lambda *_: None, seed=0
    ),
    "an edit disarms --atomic": Mutant(
        "order", "manager.releases.scope.inherited_guard", lambda *_: None, seed=14068
    ),
    "scaling during pre_deploy is lost": Mutant(
        "order", "manager.releases.order.scaled_since", lambda *_: set(), seed=12
    ),
    "a service that was already failing fails a release": Mutant(
        "scope",
        "manager.releases.scope.judged",
        lambda baseline, changed, *_: {*baseline.running, *changed},
        seed=28,
    ),
    "a rollback picks a version that never worked": Mutant(
        "scope", "manager.releases.rollbacks.last_good", lambda history, _: current(history), seed=8
    ),
    "a commit that changes nothing is a release": Mutant(
        "scope", "manager.releases.deploys._repeated", lambda *_: None, seed=17
    ),
    "a deploy that was rolled back exits with 0": Mutant(
        "truth", "deployer.rollout.Rollout.follow", _ignore_outcome, seed=1
    ),
    "a migration has no time limit": Mutant(
        "truth", "manager.releases.outcome._exceeded_limit", lambda *_: 0.0, seed=20
    ),
    "the newest commit is shown as live": Mutant(
        "truth",
        "pyswarm.rules.stacks.repositories.commit_status",
        lambda source, history: replace(commit_status(source, history), live=source.commit),
        seed=0,
    ),
}


if __name__ == "__main__":
    sys.exit(print_seeds(MUTANTS, play))
