"""Lets tests that count turns of the event loop run code that uses threads."""

from concurrent.futures import Future, ThreadPoolExecutor


class InlineExecutor(ThreadPoolExecutor):
    """Runs each call at once. Its caller still continues only in a later turn of the loop."""

    def submit(self, fn, /, *args, **kwargs):
        future = Future()
        try:
            future.set_result(fn(*args, **kwargs))
        except Exception as error:
            future.set_exception(error)
        return future
