"""The system calls behave like the standard library's, whether or not this Python has those."""

import os
import signal
import subprocess

import pytest

from pyswarm.host import syscalls
from pyswarm.host.descriptors import closing_fd


def test_a_pidfd_signals_its_process_until_that_is_gone() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        with closing_fd(syscalls.pidfd_open(process.pid)) as pidfd:
            assert not os.get_inheritable(pidfd)
            syscalls.pidfd_send_signal(pidfd, signal.SIGTERM)
            assert process.wait() == -signal.SIGTERM
            with pytest.raises(ProcessLookupError):
                syscalls.pidfd_send_signal(pidfd, signal.SIGTERM)
    with pytest.raises(ProcessLookupError):
        syscalls.pidfd_open(2**31 - 1)


def test_a_memory_file_is_not_inherited() -> None:
    with closing_fd(syscalls.memfd_create("secret")) as descriptor:
        assert not os.get_inheritable(descriptor)
        os.write(descriptor, b"text")
        assert os.pread(descriptor, 9, 0) == b"text"
