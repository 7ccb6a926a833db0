"""Replaces time.sleep in processes that run under libfaketime.

When it does not fake the monotonic clock, libfaketime 0.9.10 breaks the system call behind time.sleep (EINVAL). It does
not affect select, which is used instead.
"""

import select
import time


def _sleep(seconds: float) -> None:
    select.select((), (), (), seconds)


time.sleep = _sleep
