"""A `Stage` whose nodes also listen, answer route checks and report visitors, as `ANSWERS` says for their images."""

from dataclasses import replace

from manager.tasks.serving.reconciler import list_suspects
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.stacks import judge_service
from pyswarm.objects import ProxyReport, RecentTraffic, RouteAnswer, TaskState
from pyswarm.rules.tasks import route_checks
from pyswarm.rules.tasks.states import is_rejected, live, running, running_since
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status.reasons import with_error
from tests.golden.stage import Stage

ANSWERS = {
    "good": (200, 200),
    "errors": (500, 500),
    "booting": (503, 503),
    "hanging": (0, 0),
    "api": (200, 500),
    "empty": (404, 500),
    "webhook": (501, 200),
}
"""By image: the status of the route check, and that of visitors' requests."""


class ServingStage(Stage):
    def __init__(self):
        super().__init__()
        self.visitors = 0
        """The requests that each running task has got lately."""
        self.pages, self.lost_pages = 1, 1
        self.static_requests = 0
        """Further requests of each task, which are always answered."""
        self.report_delay = 0
        """Seconds for which the proxy has nothing to report about a new task."""
        self.overrides = {}
        """Maps an image with its tag, or a task's id, to the image whose answers it gives for now."""
        self.do("node n1")
        self.do("ingress")

    def _answers(self, task):
        image = task.spec.container.image
        name = self.overrides.get(task.id) or self.overrides.get(image) or image.partition(":")[0]
        return ANSWERS.get(name, ANSWERS["good"])

    def _next_state(self, task):
        state = super()._next_state(task)
        if not live(task) or not task.routes or task.desired_state != TaskState.RUNNING:
            return state
        if is_rejected(task):
            return TaskState.FAILED
        if state == TaskState.RUNNING:
            return TaskState.STARTING
        if task.status.state == TaskState.STARTING:
            passed = route_checks.has_answered(task) and not route_checks.failed_checks(task)
            return TaskState.RUNNING if task.trial is None or passed else None
        return state

    def _advance(self, tx, task):
        super()._advance(tx, task)
        if is_rejected(task):
            failed = tx.view.get(type(task), task.id)
            tx.put(replace(failed, status=with_error(failed.status, task.trial.rejection, self.now)))

    def _preflights(self):
        yield from super()._preflights()
        for task in self.view.tasks():
            if task.asked_at and task.status.state in (TaskState.STARTING, TaskState.RUNNING):
                routes, status = route_checks.checked_routes(task), self._answers(task)[0]
                answers = tuple(RouteAnswer(address=route.address, status=status) for route in routes)
                answered = replace(task.status, answers=answers, answers_for=task.asked_at)
                if answered != task.status:
                    yield replace(task, status=answered)

    def wait(self, seconds):
        """Let time pass, with a report of the proxy every second."""
        for _ in range(seconds):
            serving = [task for task in self.view.tasks() if live(task) and running(task) and task.routes]
            serving = [task for task in serving if self.now - running_since(task) >= self.report_delay]
            report = self.proxies["n1"] = ProxyReport(
                recent=tuple(map(self._count, serving)) if self.visitors else ()
            )
            suspects = list_suspects(self.view, report, [report])
            self._put(*(replace(task, asked_at=self.now) for task in suspects))
            self.tick(1)

    def _count(self, task):
        status = self._answers(task)[1]
        return RecentTraffic(
            task_id=task.id,
            address=task.routes[0].address,
            requests=self.visitors + self.static_requests,
            answered=self.static_requests + (self.visitors if 0 < status < 500 else 0),
            errors=self.visitors if status >= 500 else 0,
            failing_pages=self.pages if status >= 500 else 0,
            lost_pages=self.lost_pages if status >= 500 else 0,
        )

    def change_task(self, name, **status):
        task = self._task(name)
        self._put(replace(task, status=replace(task.status, **status)))

    def change_spec(self, name, **changes):
        service = self._service(name)
        self._put(
            replace(service, spec=replace(service.spec, **changes), spec_version=service.spec_version + 1)
        )

    def tasks(self, name="web"):
        return sorted(
            self.view.tasks_of_service(self._service(name).id), key=lambda task: task.meta.created_at
        )

    def serving_images(self, name="web"):
        return sorted(task.spec.container.image for task in self.tasks(name) if live(task) and running(task))

    def update_state(self, name="web"):
        return self._service(name).update_status.state

    def verdict(self, name="web"):
        known = Known({n.id: n for n in self.view.nodes()}, {s.id: s for s in self.view.services()})
        return judge_service(
            self._service(name), self.tasks(name), Snapshot(known=known, tasks=(), now=self.now)
        )
