"""Faults that the simulation must find, each with the invariant and a seed that find it.

`python -m tests.sim.dns.mutants` searches for new seeds, after a change has altered the histories.
"""

import math
import sys
from dataclasses import replace

from manager.domains.dns_records import steps
from tests.sim.dns.cluster import TOKEN
from tests.sim.dns.history import play
from tests.sim.seeded_mutants import Mutant, print_seeds

MUTANTS = {
    "a name with foreign records is claimed": Mutant(
        "ownership", "manager.domains.dns_records.steps._foreign", lambda *_: None, seed=0
    ),
    "a person's address in an owned name is removed": Mutant(
        "ownership",
        "manager.domains.dns_records.sync.next_step",
        lambda name, *rest: steps.next_step(replace(name, take_over=name.take_over or name.owned), *rest),
        seed=0,
    ),
    "an address is removed before another is published": Mutant(
        "reachability",
        "manager.domains.dns_records.steps._is_replaced",
        lambda record, name, _: record.content not in name.wanted,
        seed=13,
    ),
    "a removal that got no answer is not expected to arrive": Mutant(
        "reachability", "manager.domains.dns_records.pacing.Pacing.in_doubt", lambda *_: frozenset(), seed=58
    ),
    "a leader that stalls during its confirmation still writes": Mutant(
        "authority", "manager.domains.dns_records.provider.WRITE_DEADLINE", math.inf, seed=2
    ),
    "a rehearsal calls the provider": Mutant(
        "authority", "manager.domains.dns_records.worker.is_rehearsal", lambda _: False, seed=0
    ),
    "any cluster succeeds any other": Mutant(
        "ownership",
        "manager.domains.dns_records.steps.descends_from",
        lambda one, other: one != other,
        seed=0,
    ),
    "a flapping node returns at once": Mutant(
        "calls", "manager.domains.dns_records.dns_addresses.STABLE", 0.0, seed=3
    ),
    "a failing provider is called again at once": Mutant(
        "calls", "manager.domains.dns_records.pacing.FIRST_RETRY", 0.0, seed=3
    ),
    "an error repeats the token": Mutant(
        "credentials",
        "manager.domains.dns_records.provider.ProviderError.__str__",
        lambda _: TOKEN.decode(),
        seed=0,
    ),
    "a dead node stays in the records": Mutant(
        "convergence", "manager.domains.dns_records.dns_addresses._failure", lambda *_: None, seed=0
    ),
}

if __name__ == "__main__":
    sys.exit(print_seeds(MUTANTS, play))
