"""Play random projects and commands with Docker Compose and with `pyswarm compose`, and print what differs."""

import argparse
import sys
import threading
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests.scenarios.seeds import recordings
from tests.scenarios.seeds.cases import Case
from tests.scenarios.seeds.comparison import Difference, find_listed
from tests.scenarios.seeds.generator import generate
from tests.scenarios.seeds.judge import MARGIN, record, replay
from tests.scenarios.seeds.shrinking import shrink
from tests.scenarios.shell import Shell, docker_shell, pyswarm_shell


class _Run:
    """Judges cases from several threads. Each engine starts when it is first needed."""

    def __init__(self, options: argparse.Namespace, engines: ExitStack) -> None:
        self._options, self._engines = options, engines
        self._shells: dict[str, Shell] = {}
        self._lock = threading.Lock()

    def judge(self, case: Case) -> tuple[str, list[str]]:
        """Return the verdict, and the lines that explain it."""
        try:
            return self._judge(case)
        except Exception:  # a long run continues with the other seeds
            return "crashed", [*case.describe(), *traceback.format_exc().splitlines()]

    def _judge(self, case: Case) -> tuple[str, list[str]]:
        recording = self._record(case)
        if recording.discarded:
            return "discarded", [recording.discarded]
        if self._options.record:
            return "recorded", [self._describe_path(case)]
        difference = self._compare(case)
        if difference is None:
            return "agrees", []
        if listed := find_listed(case, difference):
            return "differs as listed", [f"{listed.place} ... {listed.sentence}"]
        if self._options.shrink:
            case, difference = shrink(case, difference, self._compare)
            self._record(case)
        return "differs", [*case.describe(), *difference.describe(), self._describe_path(case)]

    def _describe_path(self, case: Case) -> str:
        return f"recording: {recordings.cache_path(case, self._options.cache)}"

    def _record(self, case: Case) -> recordings.Recording:
        path = recordings.cache_path(case, self._options.cache)
        if not path.exists():
            recordings.save(record(case, self._shell("docker")), path)
        return recordings.load(path)

    def _compare(self, case: Case) -> Difference | None:
        recording = self._record(case)
        if recording.discarded:
            return None
        return replay(recording, self._shell("pyswarm"), self._options.margin)

    def _shell(self, engine: str) -> Shell:
        with self._lock:
            if engine not in self._shells:
                opened = docker_shell() if engine == "docker" else pyswarm_shell()
                self._shells[engine] = self._engines.enter_context(opened)
            return self._shells[engine]


def _cases(text: str) -> dict[str, Case]:
    """Return the cases that an argument selects, by title."""
    if text.endswith(".json"):
        return {text: recordings.load(Path(text)).case}
    first, _, last = text.partition("-")
    return {f"seed {seed}": generate(seed) for seed in range(int(first), int(last or first) + 1)}


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="+", type=_cases, help="such as 7, 1-300, or a recording's file")
    parser.add_argument("--jobs", type=int, default=6, help="the number of seeds that play at once")
    parser.add_argument(
        "--margin", type=float, default=MARGIN, help="seconds for a step beyond Docker's time"
    )
    parser.add_argument("--cache", type=Path, default="build/compose-seeds", help="keeps Docker's outcomes")
    parser.add_argument("--record", action="store_true", help="only fill the cache")
    parser.add_argument("--shrink", action="store_true", help="make each differing case smaller")
    parser.add_argument("--show", action="store_true", help="only print the cases")
    return parser.parse_args()


def main() -> int:
    options = _parse_options()
    cases = {title: case for selected in options.seeds for title, case in selected.items()}
    if options.show:
        for title, case in cases.items():
            print(title, *case.describe(), sep="\n  ")
        return 0
    verdicts: Counter[str] = Counter()
    with ExitStack() as engines, ThreadPoolExecutor(options.jobs) as pool:
        results = pool.map(_Run(options, engines).judge, cases.values())
        for title, (verdict, lines) in zip(cases, results, strict=True):
            verdicts[verdict] += 1
            print(f"{title}: {verdict}", *lines, sep="\n  ", flush=True)
    print(", ".join(f"{verdict}: {count}" for verdict, count in verdicts.items()))
    return int("differs" in verdicts or "crashed" in verdicts)


if __name__ == "__main__":
    sys.exit(main())
