"""What commands and notifications say about a failed revision. Does no I/O."""

from collections.abc import Sequence

from pyswarm.identity.stack_names import member_key
from pyswarm.next_steps import advised, join_advice
from pyswarm.objects import Reason, StackRevision
from pyswarm.rules.services.convergence.causes import Cause, recorded_cause, summary
from pyswarm.rules.stacks.checkpoints import data_hint
from pyswarm.rules.stacks.revisions import current, rollback_target
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice, plain_text


def failure_text(revision: StackRevision) -> str:
    """Return why the revision failed, in the words of its deploy; "" if it did not fail."""
    if revision.reason is None:
        return ""
    cause = recorded_cause(revision)
    if cause is None or not cause.service:
        return plain_text(revision.reason)
    return ": ".join(filter(None, (summarize_failure(revision, cause), _detail(cause.reason))))


def summarize_failure(revision: StackRevision, cause: Cause) -> str:
    """Return one line on the cause, with those of its consequences that still hold."""
    failure = revision.reason
    if failure is None or (revision.rolled_back_by and failure.find(Code.UPDATE_PAUSED)):
        return cause.headline
    return summary(cause, failure)


def _detail(cause: Reason) -> str:
    """Return what the headline of a cause leaves out."""
    if cause.code in (Code.EXITED, Code.OOM_KILLED):
        return ""
    return cause.argument("output") if cause.code == Code.UNHEALTHY else plain_text(cause)


def advice_for(revision: StackRevision) -> str:
    """Return what the user can do about the failure, apart from rolling back."""
    failure = revision.reason
    if failure is None:
        return ""
    service = failure.argument("service")
    if revision.applied_at:
        return join_advice(" ", (advice(failure, name=service), skip_hint(revision), data_hint(revision)))
    text = advised(t"`pyswarm stack deploy-log {revision.stack} {revision.number}` shows the whole output.")
    if revision.not_started and failure.find(Code.EXITED):
        text += (
            f" These new services were not started before the command: {', '.join(revision.not_started)}. If it "
            f"needs one, add that to the `depends_on` of {service}."
        )
    return join_advice(" ", (text, data_hint(revision)))


def skip_hint(revision: StackRevision) -> str:
    """Return how to repeat a rollback without the step that made it fail; "" for any other revision."""
    step = revision.reason.argument("service") if revision.reason else ""
    if step not in revision.steps:
        return ""
    name, secrets = member_key(revision.stack, step), " --keep-secrets" if revision.keeps_secrets else ""
    skipped = (member_key(revision.stack, each) for each in (*revision.skipped_steps, step))
    options = " ".join(f"--skip-step {each}" for each in skipped)
    return advised(
        t"If revision {revision.restores} can run without its step {name}, for example on a newer schema, run "
        t"`pyswarm stack rollback {options}{secrets} {revision.stack} {revision.restores}`."
    )


def rollback_hint(revision: StackRevision, history: Sequence[StackRevision]) -> str:
    """Return how to undo the revision, if it is still in place and a rollback can help."""
    running, target = current(history), rollback_target(history)
    if running is None or running.number != revision.number or target is None:
        return ""
    undid_itself = (
        revision.reason and revision.reason.find(Code.UPDATE_ROLLED_BACK) and len(revision.changed) == 1
    )
    if undid_itself or revision.rollback_refusal or target.number == revision.restores:
        return ""
    return advised(
        t"`pyswarm stack rollback {revision.stack}` returns the whole stack to revision {target.number}."
    )


def output_origin(revision: StackRevision) -> str:
    """Return what printed the failed revision's `output`."""
    by_service = revision.applied_at or (revision.reason and revision.reason.find(Code.SERVICE_FAILED))
    return "the failed task" if by_service else "the pre_deploy command"
