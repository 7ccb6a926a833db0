"""The marker `virtual_time`."""

import inspect

import pytest

from tests.unit.timing import run_in_virtual_time


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "virtual_time: an async test runs in virtual time, and must have no async fixtures"
    )


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    if not pyfuncitem.get_closest_marker("virtual_time"):
        return None
    test = inspect.unwrap(pyfuncitem.obj, stop=inspect.iscoroutinefunction)  # pytest-asyncio has wrapped it
    if not inspect.iscoroutinefunction(test):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    run_in_virtual_time(test(**arguments))
    return True
