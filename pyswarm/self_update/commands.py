"""Makes the `pyswarm` command of a virtual environment run the version that has taken its node over.

Otherwise the command would stay behind, and `pyswarm start` would bring its old daemons back."""

from pathlib import Path

from pyswarm.host import durable
from pyswarm.self_update import home

USUAL_ENVIRONMENT = Path("/opt/pyswarm")
"""Where the manual has pip install pyswarm. Up to 0.10.0, `init ssh://` installed it there too."""


def redirect(environment: Path) -> None:
    """Redirect an environment's commands, and their links in /usr/local/bin. The rest of it can then be deleted."""
    package = next(environment.glob("lib/*/site-packages/pyswarm/"), None)
    if package is None or environment == home.HOME:
        return  # it has no pyswarm, or it belongs to a checkout
    for name in ("pyswarm", "docker"):
        script, link = environment / "bin" / name, Path("/usr/local/bin", name)
        if link.is_symlink() and link.readlink() == script:
            home.link(link, home.HOME / "bin" / name)
        if script.is_file():
            home.link(script, home.HOME / "bin" / name)
    # `pyswarm upgrade VERSION` goes on downloading from the same place. 0.10.0's installer keeps it in origin.json.
    for name in ("direct_url.json", "origin.json"):
        for origin in package.parent.glob(f"pyswarm-*.dist-info/{name}"):
            durable.write(home.ORIGIN, origin.read_bytes(), 0o644)
