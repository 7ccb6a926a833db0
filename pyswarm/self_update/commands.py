"""Makes the `pyswarm` command of a virtual environment run the version that has taken its node over.

Otherwise the command would stay behind, and `pyswarm start` would bring its old daemons back."""

import json
from importlib import metadata
from pathlib import Path

from pyswarm.host import durable
from pyswarm.self_update import home
from pyswarm.self_update.origin import recorded_origin

USUAL_ENVIRONMENT = Path("/opt/pyswarm")
"""Where the manual has pip install pyswarm. Up to 0.10.0, `init ssh://` installed it there too."""
_OWN_DOCKER_SCRIPT = b"# Installed by pyswarm"


def redirect(environment: Path) -> None:
    """Redirect an environment's commands, and their links in /usr/local/bin. The rest of it can then be deleted."""
    package = next(environment.glob("lib/*/site-packages/pyswarm/"), None)
    if package is None or environment == home.HOME:
        return  # it has no pyswarm, or it belongs to a checkout
    _redirect_script(environment / "bin/pyswarm")
    docker = environment / "bin/docker"
    if docker.is_file() and _OWN_DOCKER_SCRIPT in docker.read_bytes():
        _redirect_script(docker)
    # `pyswarm upgrade VERSION` goes on downloading from the same place.
    for installed in metadata.distributions(name="pyswarm", path=[str(package.parent)]):
        durable.write(home.ORIGIN, json.dumps(recorded_origin(installed)).encode(), 0o644)


def _redirect_script(script: Path) -> None:
    link, target = Path("/usr/local/bin", script.name), home.HOME / "bin" / script.name
    if link.is_symlink() and link.readlink() == script:
        home.link(link, target)
    home.link(script, target)
