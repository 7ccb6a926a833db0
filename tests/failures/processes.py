"""Failures of the apps' own processes, and the bad traffic that is no failure."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

from tests.failures.promises import REQUESTS_FAIL, Effect, Promise, named
from tests.routines.shells import Project, Team
from tests.routines.visitors import Visitor


@contextmanager
def frozen(project: Project, service: str) -> Iterator[None]:
    """Stop all processes of a service's containers. The kernel still accepts connections for them."""
    state, name = project.lab.state(), f"{project.app.name}_{service}"
    stopped = []
    for task, server in zip(state.running(name), state.servers_of(name), strict=True):
        assert task.status.pid > 1
        machine = project.lab.machine(server)
        pids = machine.run("pgrep", "--ns", str(task.status.pid), "--nslist", "pid").split()
        machine.run("kill", "-STOP", *pids)
        stopped.append((machine, pids))
    yield
    for machine, pids in stopped:
        machine.run("kill", "-CONT", *pids)


@contextmanager
def _requesting(
    project: Project, request: Callable[[], Awaitable[object]], pause: float, status: str
) -> Iterator[None]:
    """Send requests beside those of the visitors. Most must be answered with the status."""
    visitor = Visitor("other", request, needs=(), pause=pause)
    visiting = asyncio.run_coroutine_threadsafe(visitor.run(), project.lab.browser.loop)
    try:
        yield
    finally:
        visiting.cancel()
    errors = [str(visit.error) for visit in visitor.visits]
    if sum(f"{status} for " in error for error in errors) <= len(errors) / 2:
        project.failed_steps.append(f"the other requests did not get {status}, but {set(errors[:5])}")


@contextmanager
def hang(team: Team) -> Iterator[Promise]:
    with frozen(team.project("shop"), "web"):
        yield named(Effect.DOWN, "shop_web", REQUESTS_FAIL)


@contextmanager
def exhaust_memory(team: Team) -> Iterator[Promise]:
    """The kernel kills the gunicorn worker that serves an export, and gunicorn starts another."""
    shop = team.project("shop")
    with _requesting(shop, lambda: team.lab.browser.fetch(f"{shop.app.url}/export", b""), 1.0, "502"):
        yield named(Effect.DISTURBED, "shop_web", "out of memory")


@contextmanager
def install_broken_plugin(team: Team) -> Iterator[Promise]:
    blog, directory = team.project("blog"), "wp-content/mu-plugins"
    blog.run(
        f"echo '<?php oops();' | pyswarm exec -i wordpress sh -c 'mkdir {directory}; cat > {directory}/a.php'"
    )
    yield named(Effect.DOWN, "blog_wordpress", REQUESTS_FAIL, log="undefined function oops")
    blog.run(f"pyswarm exec wordpress rm -r {directory}")


@contextmanager
def misconfigure_worker(team: Team) -> Iterator[Promise]:
    """Celery exits at each start, which no visitor notices."""
    shop = team.project("shop")
    shop.run("pyswarm service update --detach --env-add DJANGO_SETTINGS_MODULE=oops shop_worker")
    yield named(Effect.SERVED, "shop_worker", r"exit\D+[12]\b", log="oops")
    shop.run("pyswarm service update --detach --env-rm DJANGO_SETTINGS_MODULE shop_worker")


@contextmanager
def read_broken_page(team: Team) -> Iterator[Promise]:
    shop = team.project("shop")
    with _requesting(shop, lambda: team.lab.browser.fetch(f"{shop.app.url}/broken"), shop.app.pause, "500"):
        yield Promise(Effect.SERVED)


@contextmanager
def crawl(team: Team) -> Iterator[Promise]:
    """A crawler sends nine tenths of the blog's requests, all for pages that do not exist."""
    blog, numbers = team.project("blog"), itertools.count()
    with _requesting(
        blog, lambda: team.lab.browser.fetch(f"{blog.app.url}/old/{next(numbers)}"), 0.05, "404"
    ):
        yield Promise(Effect.SERVED)
