"""Imports and plans every active Coolify template in a directory, and groups the failures by cause.

Usage: python scripts/import_templates.py COOLIFY/templates/compose
Needs no cluster. Fails if fewer than 95% of the templates give a plan."""

import asyncio
import re
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

from cli import empty_cluster
from compose.errors import ComposeErrors, Source
from compose.importing.conversion import import_file
from compose.read import decode
from deployer import loading
from deployer.deployment import Deployment, Options
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.clock import SystemClock

DOMAINS = ["app.example.com"]


async def failure(template: Source, directory: Path) -> str:
    """Return why the template gives no plan, or ""."""
    try:
        imported = import_file(template, DOMAINS)
        if any(note.path == template.name for note in imported.notes):
            return "the layout is lost"
        if import_file(Source(template.name, imported.text), DOMAINS).text != imported.text:
            return "a second import changes the file"
        (directory / "compose.yml").write_text(imported.text)
        stack = loading.load(directory, project_name="app", environ={"HOME": str(directory)})
        client = empty_cluster.connect(SystemClock())
        deployment = await Deployment.prepare(
            client, stack, Options(resolve_image="never"), lambda event: None
        )
        return (await deployment.plan(skips_builds=True)).refused
    except ComposeErrors as errors:
        problem = errors.problems[0]
        return "needs a value from the user" if problem.variables else problem.message
    except PyswarmError as error:
        return str(error).partition("\n")[0]


async def main(templates: Path) -> int:
    sources = (decode(path.read_bytes(), path.stem) for path in sorted(templates.glob("*.y*ml")))
    active = [source for source in sources if not re.search(r"(?m)^# ignore: *true", source.text)]
    by_cause = defaultdict(list)
    with tempfile.TemporaryDirectory() as directory:
        for template in active:
            by_cause[await failure(template, Path(directory))].append(template.name)
    passed = len(by_cause.pop("", ()))
    print(f"{passed} of {len(active)} active templates give a plan")
    for cause, names in sorted(by_cause.items()):
        print(f"{cause}: {', '.join(names)}")
    return 0 if active and passed >= 0.95 * len(active) else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main(Path(sys.argv[1]))) if len(sys.argv) == 2 else __doc__)
