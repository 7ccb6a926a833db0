"""Logs of the daemons: text or JSON lines on standard error."""

import json
import logging
import sys
import threading
from collections.abc import Callable, Iterator

from pyswarm.errors import PyswarmError
from pyswarm.host.log_writer import LogWriter
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.printable import escaped


class _Text(logging.Formatter):
    """Writes one line per entry, and a traceback indented below it. Messages and errors quote text from commits, images
    and requests, which must not pass for another entry or control a terminal."""

    def format(self, record: logging.LogRecord) -> str:
        text = f"{rfc3339(record.created)[:23]}Z {record.levelname.lower()} {record.getMessage()}"
        traceback = self.formatException(record.exc_info).split("\n") if record.exc_info else []
        return "\n  | ".join(map(escaped, (text, *traceback)))


class _Json(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": rfc3339(record.created),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


def setup(daemon: str, log_format: str = "text", level: int = logging.INFO, *, queued: bool = False) -> None:
    """Send the process's logs to standard error, which systemd or the supervisor collects. With `queued`, a
    thread writes them: call `logging.shutdown` before `os._exit`."""
    handler = LogWriter(sys.stderr.fileno()) if queued else logging.StreamHandler(sys.stderr)
    handler.setFormatter(_Json() if log_format == "json" else _Text())
    logging.basicConfig(level=level, handlers=[handler], force=True)
    logging.getLogger(daemon).setLevel(level)
    # Python would print these to standard error without the formatter.
    logging.captureWarnings(True)
    threading.excepthook = _log_thread_failure


def _log_thread_failure(failure: threading.ExceptHookArgs) -> None:
    if failure.exc_type is not SystemExit:
        logging.error("a thread has failed with an unexpected error", exc_info=failure.exc_value)


def exit_code(run: Callable[[], None]) -> int:
    """Run a daemon and return its exit code. A PyswarmError is logged as one line, any other error with a traceback."""
    try:
        run()
    except Exception as error:
        expected = [leaf for leaf in leaves(error) if isinstance(leaf, PyswarmError)]
        if len(expected) != len(list(leaves(error))):
            logging.critical("this daemon has failed with an unexpected error", exc_info=error)
        for leaf in expected:
            logging.error("%s", leaf)
        return 1
    return 0


def leaves(error: BaseException) -> Iterator[BaseException]:
    """Yield the individual errors of an exception group, including nested groups."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from leaves(inner)
    else:
        yield error
