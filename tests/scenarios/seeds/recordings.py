"""Stores Docker's outcomes. A file contains its case, so it outlives changes of the generator."""

import hashlib
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter

from tests.scenarios.seeds.cases import Case
from tests.scenarios.seeds.facts import Facts

RECORDED = Path(__file__).with_name("recorded")
"""The recordings that tests/e2e/test_compose_seeds.py replays."""


@dataclass(frozen=True)
class Outcome:
    facts: Facts
    seconds: float
    """The time from the step to the last change of the facts."""


@dataclass(frozen=True)
class Recording:
    case: Case
    outcomes: tuple[Outcome, ...]
    """One for each step."""
    discarded: str | None = None
    """The reason why Docker's runs give no outcomes to expect."""


_FORMAT = TypeAdapter(Recording)


def load(path: Path) -> Recording:
    return _FORMAT.validate_json(path.read_bytes())


def save(recording: Recording, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(_FORMAT.dump_json(recording, indent=1, exclude_defaults=True) + b"\n")


def cache_path(case: Case, cache: Path) -> Path:
    return cache / f"{hashlib.sha256(repr(case).encode()).hexdigest()[:16]}.json"
