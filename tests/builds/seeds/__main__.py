"""Build random Dockerfiles with pyswarm and with BuildKit, edit and rebuild them, and print what differs."""

import argparse
import sys
from pathlib import Path

from tests.builds.seeds.generator import generate
from tests.builds.seeds.judge import compare, record

_SEEDS_PER_STORE = 25
"""Builds get slower as a store grows."""


def _seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def _show(seed: int) -> None:
    case = generate(seed)
    print(f"# seed {seed}\n{case.pop('dockerfile')}")
    for name, value in case.items():
        print(f"{name}: {value}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="+", type=_seed_range, help="such as 7 or 1-1000")
    parser.add_argument("--sandbox", action="store_true", help="build in the sandbox")
    parser.add_argument("--cache", type=Path, default="build/build-seeds", help="keeps BuildKit's outcomes")
    parser.add_argument("--record", action="store_true", help="only fill the cache")
    parser.add_argument("--show", action="store_true", help="only print the cases")
    options = parser.parse_args()
    seeds = sorted(set().union(*options.seeds))
    if options.show:
        for seed in seeds:
            _show(seed)
        return 0
    differing: list[int] = []
    failing = 0
    for start in range(0, len(seeds), _SEEDS_PER_STORE):
        batch = seeds[start : start + _SEEDS_PER_STORE]
        expected = record(batch, options.cache, sandboxed=options.sandbox)
        failing += sum(outcomes[-1].failed for outcomes in expected.values())
        summary = f"{start + len(batch)} of {len(seeds)} seeds: {failing} fail with BuildKit"
        if not options.record:
            for seed, lines in compare(expected, sandboxed=options.sandbox).items():
                differing.append(seed)
                print(f"seed {seed}", *lines, sep="\n  ")
            summary += f", {len(differing)} differ"
        print(summary, flush=True)
    if differing:
        print("These seeds differ:", *differing)
    return int(bool(differing))


if __name__ == "__main__":
    sys.exit(main())
