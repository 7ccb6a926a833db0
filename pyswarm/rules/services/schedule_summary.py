"""Summarizes a job's schedule, last run and next run for `status`, `why`, `service inspect` and the web UI."""

from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import step
from pyswarm.objects import JobStatus, Service
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.services.jobs import has_replicas, is_active, schedule_start
from pyswarm.rules.services.schedules import parse
from pyswarm.rules.tasks.closure import open_command


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduleSummary:
    """Times are Unix seconds, and 0 for none."""

    cron: str
    time_zone: str
    last_outcome: Literal["none", "succeeded", "failed"]
    last_ended_at: float
    next_run_at: float
    """It is in the past while a run is overdue."""
    paused_at: float

    @property
    def expression(self) -> str:
        return f"{self.cron} ({self.time_zone})" if self.time_zone else self.cron

    def facts(self, now: float) -> dict[str, str]:
        """Return the summary as text, by label."""
        if self.next_run_at:
            next_run = f"{'due since ' if self.next_run_at < now else ''}{utc(self.next_run_at)}"
        else:
            next_run = f"none, paused since {utc(self.paused_at)}" if self.paused_at else "none"
        ended = f" at {utc(self.last_ended_at)}" if self.last_ended_at else ""
        return {"Schedule": self.expression, "Last run": self.last_outcome + ended, "Next run": next_run}


def summarize_schedule(service: Service, now: float) -> ScheduleSummary | None:
    """Return the summary of a scheduled job, or None for any other service."""
    cron, job = service.spec.cron, service.job_status or JobStatus()
    if cron is None:
        return None
    next_run = None
    if is_active(service) and has_replicas(service):
        with suppress(Invalid):  # this machine may not know the time zone
            schedule, start = parse(cron.schedule, cron.time_zone), schedule_start(service, now)
            due = schedule.latest_until(start, now)
            next_run = schedule.next_after(due if due and cron.is_too_late(due, now) else start)
    return ScheduleSummary(
        cron=cron.schedule,
        time_zone=cron.time_zone,
        last_outcome="failed" if job.failure else "succeeded" if job.ended_at else "none",
        last_ended_at=job.ended_at,
        next_run_at=next_run or 0.0,
        paused_at=job.paused_since,
    )


def resume_command(service: Service) -> str:
    """Return the command that ends a paused job's pause."""
    if service.job_status is not None and service.job_status.paused_at:
        return step(f"pyswarm service resume {service.spec.name}")
    return open_command(stack_of(service))
