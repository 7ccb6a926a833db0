"""`python -m tests.scenarios [SCENARIO...]`: records what the scenarios' containers observe under Docker Compose.

tests/e2e/test_scenarios.py compares stacks with these answers, and needs no dockerd.
"""

import argparse
import json
import tempfile
from pathlib import Path

from tests.scenarios.engines import docker_compose
from tests.scenarios.play import SCENARIOS, build_images, play


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS))
    scenarios = [SCENARIOS[name] for name in parser.parse_args().scenarios]
    with (
        tempfile.TemporaryDirectory(prefix="scenarios-") as text,
        docker_compose(Path(text, "docker")) as engine,
    ):
        build_images(engine, Path(text))
        for scenario in scenarios:
            answers = play(scenario, engine, Path(text))
            scenario.recording.write_text(json.dumps(answers, indent=1) + "\n")
            print(f"{scenario.name}: {len(answers)} observations")


if __name__ == "__main__":
    main()
