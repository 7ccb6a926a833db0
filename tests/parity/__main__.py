"""`make compare-docker`: prints how a container differs under pyswarm and under dockerd, with the reasons.

Exits with 1 if a difference has no known reason. `--record` saves dockerd's results for the tests, which run without a
dockerd.
"""

import json
import sys
import tempfile
from pathlib import Path

from tests.parity import engines
from tests.parity.compare import Difference, differences, portable

RECORDED = Path(__file__).with_name("docker.json")


def main() -> int:
    found: dict[str, dict[str, dict[str, object]]] = {}
    with tempfile.TemporaryDirectory(prefix="parity-") as directory:
        for name, engine in (("there", engines.dockerd), ("here", engines.pyswarm)):
            with engine(Path(directory, name)) as address:
                found[name] = {kind: engines.facts(address, **more) for kind, more in engines.KINDS.items()}
    if "--record" in sys.argv:
        kept = {kind: portable(facts) for kind, facts in found["there"].items()}
        RECORDED.write_text(json.dumps(kept, indent=1, sort_keys=True) + "\n")
    unknown = 0
    for kind in engines.KINDS:
        print(f"\n{kind}")
        for difference in differences(found["here"][kind], found["there"][kind]):
            print(_shown(difference))
            unknown += not difference.reason
    print(f"\n{unknown} differences without a reason")
    return int(unknown > 0)


def _shown(difference: Difference) -> str:
    text = f"  {difference.fact}: {difference.here}, with docker {difference.there}"
    return f"{text}\n      {difference.reason or 'NO REASON'}"


if __name__ == "__main__":
    raise SystemExit(main())
