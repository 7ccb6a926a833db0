"""Runs `pyswarm deploy --watch` as a process."""

import queue
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager


@contextmanager
def watching(environment, *arguments):
    """Yield a function that returns the lines up to the next one with some text."""
    command = [sys.executable, "-m", "cli.main", "deploy", "--watch", *arguments]
    with subprocess.Popen(
        command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        lines = queue.Queue()
        reader = threading.Thread(
            target=lambda: [*map(lines.put, process.stdout), lines.put(None)], daemon=True
        )
        reader.start()

        def until(text):
            seen = ""
            while text not in seen:
                line = lines.get(timeout=60)
                assert line is not None, seen
                seen += line
            return seen

        try:
            yield until
            process.send_signal(signal.SIGINT)
            assert process.wait(30) == 130
            reader.join(30)
        finally:
            process.kill()
