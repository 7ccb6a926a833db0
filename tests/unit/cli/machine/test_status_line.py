"""A step's progress does not flood a log."""

import io
from types import SimpleNamespace

from cli.output.status_line import StatusLine


def test_a_pipe_gets_the_amount_every_ten_seconds() -> None:
    out, second = io.StringIO(), 0
    status = StatusLine(out, SimpleNamespace(monotonic=lambda: second))
    for second in range(15):
        status.show("uploading", f"{second}MB")
    status.show("done")
    assert out.getvalue() == "[0:00] uploading 0MB\n[0:10] uploading 10MB\n[0:14] done\n"
