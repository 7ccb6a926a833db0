"""Formats the overview of the paths between nodes that `node ls` and `doctor` print."""

from collections.abc import Iterator

from cli.output.wrap import paragraph
from pyswarm.rules.networks.peer_paths import PathMap

MAX_LISTED = 10


def overview(paths: PathMap) -> Iterator[str]:
    """Yield a summary, followed by the paths that are down, relayed or impaired."""
    if len(paths.names) < 2:
        return
    yield paths.summary()
    notable = sorted(
        (path.state != "down", f"{paths.listed(pair)}: {paths.describe(path)}")
        for pair, path in paths.reported.items()
        if path.state != "direct" or path.reason
    )
    lines = [text for _, text in notable[:MAX_LISTED]]
    if len(notable) > MAX_LISTED:
        lines.append(f"{len(notable) - MAX_LISTED} more: see `pyswarm node inspect --pretty NODE`")
    for line in (*lines, *paths.speed_notes()):
        yield paragraph(line, "  ", "    ")
