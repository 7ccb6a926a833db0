"""Reports a build's progress in BuildKit's format: one vertex per step, with its times and output."""

import hashlib
from collections.abc import Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from engine_api.buildkit.pb import messages_pb2 as pb
from pyswarm.api import BuildEvent, BuildStep
from pyswarm.images.references import parse
from pyswarm.plumbing.clock import Clock

_CANCELED = "context canceled"
"""The error that buildx shows as CANCELED."""


class Steps:
    """Converts a build's events to BuildKit status messages."""

    def __init__(self, ref: str, clock: Clock) -> None:
        self._ref = ref
        self._clock = clock
        self._open: dict[int | None, pb.Vertex] = {}
        """The unfinished steps by id. None stands for work that is no step of the Dockerfile."""
        self._failed: int | None = None

    def begin(self, name: str) -> pb.StatusResponse:
        """Complete all steps, and start one that is not the Dockerfile's."""
        done = self._complete(*self._open)
        return pb.StatusResponse(vertexes=[*done, self._start(None, name)])

    def convert(self, event: BuildEvent) -> pb.StatusResponse:
        id = event.step.id if event.step else None
        status = pb.StatusResponse()
        if id not in self._open and event.kind in ("started", "cached", "output"):
            status.vertexes.extend([*self._complete(None), self._start(id, _name(event.step))])
        if event.kind == "output":
            text = f"{event.text}\n".encode()
            status.logs.add(vertex=self._open[id].digest, timestamp=self._now(), stream=1, msg=text)
        elif event.kind == "cached":
            self._open[id].cached = True
        elif event.kind == "failed":
            self._failed = id
        if event.kind in ("cached", "done"):
            status.vertexes.extend(self._complete(id))
        return status

    def export(self, image_id: str, tags: Sequence[str]) -> pb.StatusResponse:
        """Start the last step, which reports the image's id and names in the words that scripts look for."""
        response = self.begin("exporting to image")
        vertex, now = response.vertexes[-1].digest, self._now()
        for text in (f"writing image {image_id}", *(f"naming to {parse(tag).pull_name}" for tag in tags)):
            response.statuses.add(id=text, vertex=vertex, timestamp=now, started=now, completed=now)
        return response

    def end(self, error: str = "") -> pb.StatusResponse:
        """Complete all steps at the end of the build. An error belongs to the step that failed, if one did."""
        if error:
            for id, vertex in self._open.items():
                vertex.error = error if self._failed in (id, None) else _CANCELED
        return pb.StatusResponse(vertexes=self._complete(*self._open))

    def _start(self, id: int | None, name: str) -> pb.Vertex:
        digest = hashlib.sha256(f"{self._ref} {name}".encode()).hexdigest()
        self._open[id] = pb.Vertex(digest=f"sha256:{digest}", name=name, started=self._now())
        return self._open[id]

    def _complete(self, *ids: int | None) -> Sequence[pb.Vertex]:
        done = [self._open.pop(id) for id in ids if id in self._open]
        for vertex in done:
            vertex.completed.CopyFrom(self._now())
        return done

    def _now(self) -> Timestamp:
        timestamp = Timestamp()
        timestamp.FromNanoseconds(int(self._clock.now() * 1e9))
        return timestamp


def _name(step: BuildStep | None) -> str:
    if step is None:
        return "[internal] prepare"
    stage = f"stage {step.stage} " if step.stage else ""
    return f"[{stage}{step.position}] {step.instruction}"
