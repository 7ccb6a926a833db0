"""Checks the testing page's table of promises against the README and the tests: `python -m tests.promises`.

Each row quotes the README and names a real-cluster test that CI runs. Each feature that the README links has a row."""

import re
import subprocess
import sys
from collections.abc import Collection, Iterator
from pathlib import Path

ROOT = Path(__file__).parents[1]
PAGE = ROOT / "docs/contributing/testing.md"
_LINK = re.compile(r"\[([^]]+)\]\([^)]+\)")


def _section(page: str, title: str) -> str:
    return page.split(f"\n## {title}\n")[1].partition("\n## ")[0]


def _plain(text: str) -> str:
    return " ".join(_LINK.sub(r"\1", text).replace("*", "").lower().split())


def promises(page: str) -> list[tuple[str, str]]:
    """Return each row's quotation, which ends at a colon, and its test."""
    rows = re.findall(r"^\| (.+?) \| `(\S+::\S+)` \|$", _section(page, "Promises"), re.MULTILINE)
    return [(promise.partition(": ")[0], f"tests/{test}") for promise, test in rows]


def problems(readme: str, page: str, in_ci: Collection[str]) -> Iterator[str]:
    """`in_ci` has the ids of the real-cluster tests that CI runs. A row may leave out a test's parameters."""
    rows = promises(page)
    for quotation, test in rows:
        if _plain(quotation) not in _plain(readme):
            yield f"the README does not say {quotation!r}"
        if not any(test in (collected, collected.partition("[")[0]) for collected in in_ci):
            yield f"CI runs no real-cluster test {test}"
    features = re.sub(r"^!\[.*", "", _section(readme, "Features"), flags=re.MULTILINE)
    for feature in _LINK.findall(features):
        if not any(_plain(feature) == _plain(quotation) for quotation, _ in rows):
            yield f"the README's feature {feature!r} has no row"


def main() -> int:
    page = PAGE.read_text()
    modules = {test.partition("::")[0] for _, test in promises(page)}
    collect = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "e2e and not extended"]
    existing = sorted(module for module in modules if (ROOT / module).exists())
    collected = subprocess.run([*collect, *existing], cwd=ROOT, capture_output=True, text=True)
    if collected.returncode:
        print(collected.stdout, collected.stderr)
    found = list(problems((ROOT / "README.md").read_text(), page, collected.stdout.splitlines()))
    for problem in found:
        print(f"{PAGE.relative_to(ROOT)}: {problem}")
    return 1 if found or collected.returncode else 0


if __name__ == "__main__":
    sys.exit(main())
