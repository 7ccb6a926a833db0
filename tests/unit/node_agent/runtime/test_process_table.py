"""The rows of `docker top`."""

import os
import pwd

from node_agent.runtime.process_table import process_rows


def test_only_the_given_processes_that_exist_are_listed() -> None:
    (row,) = process_rows([os.getpid(), 1 << 30])
    assert row[:3] == [pwd.getpwuid(os.geteuid()).pw_name, str(os.getpid()), str(os.getppid())]
