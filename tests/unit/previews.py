"""A project with previews, and commands for them that do not wait for proxies."""

import asyncio
from contextlib import contextmanager, suppress
from unittest import mock

from tests.unit.stack_releases import QUICK, running, service, write
from tests.unit.timing import DEADLINE

PREVIEWS = {"x-pyswarm": {"previews": {"domain": "try.test"}}}


def write_shop(project, **settings) -> None:
    services = {
        "web": service(
            ports=["8000:8080"],
            environment=["API=${PYSWARM_PREVIEW_URL_API:-https://api.shop.test}"],
            deploy={**QUICK, "replicas": 2},
            **{"x-pyswarm": {"domains": ["shop.test", {"host": "www.shop.test", "redirect": "shop.test"}]}},
        ),
        "api": service(**{"x-pyswarm": {"domains": ["api.shop.test"]}}),
        "db": service(
            environment=["PASSWORD=${PASSWORD:?}"], volumes=["data:/data"], container_name="shop_db"
        ),
        "report": service(deploy={}, **{"x-pyswarm": {"schedule": "@daily"}}),
    }
    top = {"generate": ["PASSWORD"], "previews": {"domain": "try.test", **settings}}
    write(project, services, name="shop", volumes={"data": {"name": "shopdata"}}, **{"x-pyswarm": top})


def deploy_preview(manager, name: str, *more: str, code: int = 0):
    return manager("deploy", "--preview", name, *more, code=code)


@contextmanager
def running_with_domains(run_dir):
    with running(run_dir) as manager, mock.patch("cli.output.domains.WAIT", 0.0):
        manager("network", "create", "--driver", "overlay", "--ingress", "ingress")
        yield manager


@contextmanager
def working(manager, name: str):
    """Run one of the leader's workers."""

    async def start():
        return asyncio.create_task(manager.workers[name]())

    async def stop():
        worker.cancel()
        with suppress(asyncio.CancelledError):
            await worker

    worker = asyncio.run_coroutine_threadsafe(start(), manager._loop).result(DEADLINE)
    try:
        yield
    finally:
        asyncio.run_coroutine_threadsafe(stop(), manager._loop).result(DEADLINE)


@contextmanager
def cleaning(manager):
    """Run the worker that removes previews."""
    manager.played.answers["preview.forget"] = {}
    with mock.patch("manager.releases.preview_cleanup.NODE_RETRY", 0.05), working(manager, "previews"):
        yield
