"""The remedy for a command that exists, but that the kernel cannot execute."""

import pytest

from pyswarm.objects import Reason
from pyswarm.rules.services.convergence.causes import Cause
from pyswarm.status.codes import Code


@pytest.mark.parametrize(
    ("log", "remedy"),
    [
        (("exec /app/run.sh: no such file or directory",), "CRLF"),
        (("exec /app: exec format error",), "another processor"),
        (("open /etc/app.conf: no such file or directory",), "Check its logs"),
        ((), "Check its logs"),
    ],
)
def test_the_remedy_follows_the_runtimes_last_line(log: tuple[str, ...], remedy: str) -> None:
    assert remedy in Cause("web", Reason(code=Code.EXITED), log=log).remedy
