"""The only entry point that an installer calls in the version that it has installed:

    python -m pyswarm.self_update check              fails unless the daemons can be imported
    python -m pyswarm.self_update restart STATE_DIR  restarts the daemons; containers keep running

The installer belongs to the previous or the next release, so this module's name and arguments must not change."""

import importlib
import sys
from pathlib import Path

from pyswarm.host import daemons, nodeconfig, supervisor, tmpfs
from pyswarm.host.unit_files import UNIT_DIR


def check() -> None:
    for module in supervisor.MODULES.values():
        importlib.import_module(module)


def restart(state: Path) -> None:
    config = nodeconfig.load(state)
    if config.service_manager == "systemd":
        # `daemons.stop` also removes the units, so nothing would start after a power cut.
        daemons.systemctl("stop", *(name for name in daemons.units(config) if (UNIT_DIR / name).exists()))
    else:
        daemons.stop(config)
    config.session_file.unlink(missing_ok=True)
    tmpfs.ensure(config.run)
    daemons.start(config)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["check"]:
            check()
        case ["restart", state]:
            restart(Path(state))
        case _:
            raise SystemExit(__doc__)
