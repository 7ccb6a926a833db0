"""What the leader tells a git job about other stacks. Does no I/O.

The job runs with the rights of whoever connected the repository, but all the stack's viewers read its log and its
errors. So it gets its replies as they would. A plan's job has its caller's rights, and only she reads it."""

from typing import NamedTuple

from pyswarm.status.phrases import join


class Refusal(NamedTuple):
    """An error of the leader, as a job has received it, and with its references."""

    told: str
    whole: str

    def put_back(self, failure: str) -> str:
        """Return the job's failure with the whole refusal, for those who may read more than the job."""
        before, told, after = failure.partition(self.told)
        return join("", (before, self.whole, after)) if told else failure
