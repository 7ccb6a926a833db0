"""The four promises of a release, as checks on a `StackModel`.

- Identity: a release runs exactly the images, files and variables that it was made from.
- Order: releases are serial, an earlier one never replaces a later one, and an accepted change neither gets lost nor
  disarms `--atomic`.
- Scope: a release is judged by what it changed, and its rollback undoes only that, to versions that worked.
- Truth: exit codes, the history, the git status and notifications agree with what ran, and every phase ends.
"""

from collections.abc import Sequence
from typing import Literal

from pyswarm.objects import Notice, StackRevision, Task, TaskState
from pyswarm.rules.stacks.repositories import CommitStatus
from tests.sim.invariants import Violated
from tests.sim.releases.model import Release, Request, StackModel, Step, Version, now
from tests.sim.releases.outside import Repository

Invariant = Literal["identity", "order", "scope", "truth"]
HISTORY_LIMIT = 10


def require(invariant: Invariant, holds: object, problem: str) -> None:
    if not holds:
        raise Violated(f"{invariant}: {problem}")


# ---------------------------------------------------------------------------------- when the desired state changes


def check_forgotten(stack: StackModel, revision: StackRevision) -> None:
    releases = sum(not release.record.from_watch for release in stack.releases.values())
    is_due = revision.from_watch or releases > HISTORY_LIMIT
    require("truth", is_due, f"rounds of --watch pushed revision {revision.number} out of the history")


def check_step(stack: StackModel, step: Step, published: Sequence[str]) -> None:
    request = step.request
    if request is None:
        raise Violated(f"identity: {stack.name} changed, though nobody asked for it")
    unfinished = [str(release) for release in stack.releases.values() if not release.record.finished_at]
    require("order", len(unfinished) <= 1, f"{unfinished} are in progress at once")
    match request.kind:
        case "deploy" | "git":
            _check_made_from(stack, step, request)
            _check_overwrites_nothing_later(stack, step, request)
            _check_commit_changes_something(stack, step, request)
        case "image":
            _check_image_update(step, published)
        case "undo":
            _check_undo(stack, step)
        case "rollback":
            _check_rollback(stack, step, request)
        case _:
            touched = step.changed | step.scaled
            require("scope", touched <= {request.service}, f"{request.user} changed {sorted(touched)}")


def _check_made_from(stack: StackModel, step: Step, request: Request) -> None:
    project, versions = request.project, step.after.versions
    assert project is not None
    web = Version(f"{project.code}-{stack.name}", frozenset({f"STAGE={stack.name}"}), project.config)
    require("identity", versions["web"] == web, f"{request.user} made {web}, and got {versions['web']}")
    images = set(request.api_images if project.api_tag == "latest" else [project.api_tag])
    if request.kind == "git" and project.api_tag == "latest" and images & _undone_api_images(stack):
        images.add(step.before.versions["api"].image)  # only a user retries an image
    api = map(Version, images)
    require("identity", versions["api"] in api, f"{request.user} did not ask for api {versions['api']}")


def _undone_api_images(stack: StackModel) -> set[str]:
    return {
        step.before.versions["api"].image
        for step in stack.steps
        if step.request and step.request.kind in ("undo", "rollback") and "api" in step.changed
    }


def _check_overwrites_nothing_later(stack: StackModel, step: Step, request: Request) -> None:
    """Scaling counts once the release is accepted. Until then it yields to the files, as before any deploy."""
    assert step.release is not None
    for earlier in stack.steps[:-1]:
        other = earlier.request
        if other is None or other.kind in ("undo", "image") or other.started_at <= request.started_at:
            continue
        lost = {name for name in earlier.changed & step.changed if _survived(name, earlier, step)}
        if earlier.at > step.release.accepted_at:
            lost |= earlier.scaled & step.scaled
        require("order", not lost, f"{step.release} overwrote {sorted(lost)} of the later {other.user}")


def _survived(service: str, earlier: Step, step: Step) -> bool:
    return earlier.after.versions[service] == step.before.versions[service]


def _check_commit_changes_something(stack: StackModel, step: Step, request: Request) -> None:
    releases = [earlier.release for earlier in stack.steps[:-1] if earlier.release is not None]
    if request.kind == "git" and releases and not step.changed:
        last = releases[-1]
        repeats = (last.request.kind, last.request.project, last.record.state) == (
            "git",
            request.project,
            "succeeded",
        )
        require("scope", not repeats, f"a commit that changes nothing became {step.release}")


def _check_image_update(step: Step, published: Sequence[str]) -> None:
    before, after = step.before.versions["api"], step.after.versions["api"]
    require("identity", after.image in published[-2:], f"{step.release} installs the outdated {after}")
    require("order", after.variables == before.variables, f"{step.release} lost variables of {before}")
    require(
        "scope", step.changed == {"api"} and not step.scaled, f"{step.release} changed more than the image"
    )


def _check_undo(stack: StackModel, step: Step) -> None:
    assert step.release is not None
    number = step.release.record.number
    failed = next(release for release in stack.releases.values() if release.record.rolled_back_by == number)
    undone = [release.step for release in stack.with_interrupted(failed) if release.step is not None]
    others = step.changed - {name for earlier in undone for name in _responsibility(earlier)}
    require("scope", not others, f"the rollback of {failed} also changed {sorted(others)}")
    asked = {
        name for earlier in undone if earlier.request.kind != "edit" for name in _responsibility(earlier)
    }
    lost = set() if failed.cancelled else step.changed - asked
    require("order", not lost, f"the rollback of {failed} lost the manual change of {sorted(lost)}")
    others = step.scaled - {name for earlier in undone for name in earlier.scaled}
    require("scope", not others, f"the rollback of {failed} scaled {sorted(others)}")
    _check_picks_working_versions(stack, step)


def _responsibility(step: Step) -> set[str]:
    return step.changed | step.scaled


def _check_picks_working_versions(stack: StackModel, step: Step) -> None:
    for name in sorted(step.changed):
        version = step.after.versions.get(name)
        worked = version is not None and version.works and version in stack.started
        require("scope", worked, f"{step.release} picked {name} {version}, which never worked")


def _check_rollback(stack: StackModel, step: Step, request: Request) -> None:
    if not request.number:
        _check_picks_working_versions(stack, step)
        return
    target = stack.releases[request.number].step
    require("identity", target, f"{step.release} restores revision {request.number}, which never ran")
    for name, wanted in target.after.versions.items():
        version = step.after.versions[name]
        restored = version == wanted or (version.works and not wanted.works)
        require(
            "identity", restored, f"{step.release} has {version}, but revision {request.number} had {wanted}"
        )


# ---------------------------------------------------------------------------------- when a release ends


def check_outcome(stack: StackModel, release: Release) -> None:
    step, request = release.step, release.request
    if release.record.state == "succeeded":
        require("truth", step, f"{release} succeeded without being applied")
        for name in sorted(step.changed if step else ()):
            version = step.after.versions[name]
            require(
                "truth", version.works and version in stack.started, f"{release} succeeded with {version}"
            )
    elif release.record.state == "failed":
        late = request.timeout and now() >= request.started_at + request.timeout
        cause = release.cancelled or late or _is_faulty(stack, release)
        require("scope", cause, f"{release} broke nothing, but failed: {release.record.reason}")


def check_cancelled(releases: Sequence[Release]) -> None:
    for release in releases:
        require("truth", release.record.finished_at, f"{release} goes on after it was cancelled")


def _is_faulty(stack: StackModel, release: Release) -> bool:
    if release.step is None:
        return release.request.project is not None and release.request.project.migration in ("fail", "hang")
    repeated = stack.repeated_deploy(release)
    if repeated is not None and _is_faulty(stack, repeated):
        return True
    steps = filter(None, (earlier.step for earlier in stack.with_interrupted(release)))
    return any(
        not release.step.after.versions[name].works for step in steps for name in _responsibility(step)
    )


# ---------------------------------------------------------------------------------- when everything has ended


def check_end(stack: StackModel, tasks: Sequence[Task], notices: Sequence[Notice]) -> None:
    _check_containers(stack, tasks)
    _check_atomic(stack)
    for request in stack.requests:
        _check_exit_code(stack, request)
    for release in stack.releases.values():
        _check_notification(release, notices)


def check_git_status(
    stack: StackModel, status: CommitStatus, repository: Repository, *, paused: bool
) -> None:
    """Check what `stack git ls` and the web UI show."""
    require("order", paused or status.newest == repository.newest, f"{stack.name} missed the newest commit")
    if status.live:
        project, web = repository.commits[status.live], stack.specs.versions["web"]
        runs = (web.image, web.config) == (f"{project.code}-{stack.name}", project.config)
        require("truth", runs, f"commit {status.live[:7]} is shown as live, but {stack.name} runs {web}")
    last = next(release for release in reversed(stack.releases.values()) if release.request.kind != "undo")
    if last.request.commit == status.newest:
        succeeded = last.record.state == "succeeded"
        shown = (status.outcome, status.live, status.error) == ("succeeded", status.newest, "")
        require(
            "truth",
            shown if succeeded else status.outcome != "succeeded",
            f"{last} {last.record.state}, but the status is {status}",
        )


def _check_containers(stack: StackModel, tasks: Sequence[Task]) -> None:
    for name, version in stack.specs.versions.items():
        running = [
            stack.version_of(task.spec.container)
            for task in tasks
            if task.service_name == f"{stack.name}_{name}" and task.status.state == TaskState.RUNNING
        ]
        wanted = [version] * stack.specs.replicas[name]
        require(
            "identity", running == wanted or not version.works, f"{stack.name} runs {running}, not {wanted}"
        )


def _check_atomic(stack: StackModel) -> None:
    """An atomic release's crashing image is gone, unless a later release without `--atomic` asked for it too."""
    for name, version in stack.specs.versions.items():
        for step in reversed(stack.steps if not version.works else ()):
            request = step.request
            assert request is not None
            if request.kind in ("deploy", "rollback") and not request.atomic:
                break
            if step.before.versions[name].image != version.image:
                require("order", not request.atomic, f"{step.release} was atomic, but left {name} {version}")
                break


def _check_exit_code(stack: StackModel, request: Request) -> None:
    if request.result == "disconnected" or request.kind in ("git", "cancel"):
        return
    if request.revision:
        release = stack.releases[request.revision]
        if (
            request.timeout
            and not request.atomic
            and request.result == "failed"
            and request.ended_at >= release.accepted_at + request.timeout
        ):
            return  # the command only stopped waiting
        agree = (request.result == "succeeded") == (release.record.state == "succeeded")
        require("truth", agree, f"{request.user} {request.result}, but {release} {release.record.state}")
    elif request.result == "failed":
        changed = any(step.request is request for step in stack.steps)
        require("truth", not changed, f"{request.user} was refused, but changed {stack.name}")


def _check_notification(release: Release, notices: Sequence[Notice]) -> None:
    record = release.record
    sent = [
        notice for notice in notices if notice.title.startswith(f"{record.stack}: revision {record.number} ")
    ]
    levels = [notice.level for notice in sent]
    if release.request.kind == "undo" or record.state == "superseded":
        agree = "success" not in levels
    else:
        agree = len(sent) == 1 and (levels == ["success"]) == (record.state == "succeeded")
    require("truth", agree, f"{release} {record.state}, but its notifications say {levels}")
    for notice in sent:
        require(
            "truth", release.request.commit[:7] in notice.body, f"{release} has another commit: {notice.body}"
        )
