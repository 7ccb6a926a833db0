"""Checks the shop from outside after a restore: its files through its pages, and its jobs in the customers' mailbox."""

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial

from tests.e2e.cluster import until
from tests.routines.alarms import Mail
from tests.routines.apps import Shop
from tests.routines.lab import DEADLINE
from tests.routines.ledger import Span
from tests.routines.shells import Project
from tests.routines.shop_features import shop_of

type ReadMails = Callable[[], Sequence[Mail]]


def run_timed(shop: Project, command: str) -> tuple[str, Span]:
    started = time.time()
    return shop.run(command), Span(started, time.time())


def restore(shop: Project, command: str) -> str:
    """Run a command that restores the shop, hold the result against its plan, and return its output."""
    app = shop_of(shop)
    output, span = run_timed(shop, command)
    app.ledger.note_plan(output, span)
    _check_files(shop, app)
    check_jobs(shop)
    return output


def check_jobs(shop: Project) -> None:
    app, began = shop_of(shop), time.time()
    runs = _run_all_jobs(shop, app, partial(_read_production, shop))
    _report(shop, "jobs are lost", app.ledger.lost_jobs(runs, began), of=len(app.ledger.jobs))
    _report(shop, "jobs ran twice", app.ledger.repeated_jobs(runs), of=len(runs))


@contextmanager
def expecting_no_mail_from_copies(shop: Project) -> Iterator[None]:
    """Production sends all of its jobs afterwards, so any that a copy has sent too arrives twice."""
    mails = shop.lab.mailboxes.to_customers
    earlier = len(mails)
    yield
    check_jobs(shop)
    runs = _times_by_job(mails[earlier:])
    _report(shop, "mails left a copy", [job for job, times in runs.items() if len(times) > 1], of=len(runs))


def check_copy(shop: Project, copy: Shop, read_mails: ReadMails, taken: Span) -> None:
    """A copy whose queue is from some time in `taken` runs the jobs that were waiting then, and no earlier ones."""
    _check_files(shop, copy)
    runs = _run_all_jobs(shop, copy, read_mails)
    check_jobs(shop)
    original = _times_by_job(_read_production(shop))
    queued = (job for job, at in copy.ledger.jobs.items() if at < taken.start and job in original)
    waiting = [job for job in queued if original[job][-1] > taken.end]
    assert waiting, "some jobs wait while the copy is taken"
    done = {job for job, times in original.items() if times[-1] < taken.start}
    _report(shop, "jobs are lost in the copy", [job for job in waiting if job not in runs], of=len(waiting))
    repeated = [job for job, times in runs.items() if job in done or len(times) > 1]
    _report(shop, "jobs ran twice in the copy", repeated, of=len(runs))


def _check_files(shop: Project, app: Shop) -> None:
    call = shop.lab.browser.call
    broken = call(app.broken_attachments())
    unnamed = app.ledger.unnamed_missing_files(broken)
    print(f"{len(broken) - len(unnamed)} orders lack a file from a time that a plan has named", flush=True)
    _report(shop, f"orders at {app.url} lack their file", unnamed, of=len(call(app.stored_records())))


def _run_all_jobs(shop: Project, app: Shop, read_mails: ReadMails) -> Mapping[str, Sequence[float]]:
    """Empty the queue, and return the times at which each job has ever run."""
    last = f"last-{time.time()}"
    shop.lab.browser.call(app.release_reminders(last))
    until(lambda: last in _times_by_job(read_mails()), f"{app.url} has sent all reminders", DEADLINE)
    return _times_by_job(read_mails())


def _read_production(shop: Project) -> list[Mail]:
    addresses = shop.lab.browser.records.addresses
    return [mail for mail in shop.lab.mailboxes.read("shop") if mail.server in addresses]


def _times_by_job(mails: Sequence[Mail]) -> dict[str, list[float]]:
    times = defaultdict(list)
    for mail in mails:
        times[mail.subject].append(mail.at)
    return dict(times)


def _report(shop: Project, problem: str, names: Collection[str], *, of: int) -> None:
    text = f"{len(names)} of {of} {problem} beyond the plan"
    print(text, flush=True)
    if names:
        shop.failed_steps.append(f"{text}: {', '.join(sorted(names)[:5])}")
