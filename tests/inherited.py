"""A pytest plugin that resets what a run inherits from its parent, so that no test depends on how it was started."""

import os
import signal

STEERING = (
    *("COMPOSE_", "DOCKER_", "SOPS_", "MAKEFLAGS", "MAKELEVEL", "NO_COLOR"),
    *("PYSWARM_CONTEXT", "PYSWARM_HOST", "PYSWARM_LAB"),
)
"""Variables that begin like this steer the programs that the tests start."""


def pytest_configure() -> None:
    # A script's background job ignores SIGINT and SIGQUIT, and `nohup` ignores SIGHUP. Children inherit an ignored
    # signal, but not a handler.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in (signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    os.umask(0o022)
    for name in list(os.environ):
        if name.startswith(STEERING):
            del os.environ[name]
