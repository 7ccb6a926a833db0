"""Reports a build's progress in BuildKit's format: one vertex per step, with its times and output."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from engine_api.buildkit.pb import messages_pb2 as pb
from pyswarm.clock import Clock
from pyswarm.images.build_lines import CACHED, STAGE_END, Heading, parse_heading
from pyswarm.images.references import parse

_CANCELED = "context canceled"
"""The error that buildx shows as CANCELED."""


class Steps:
    """Converts a build's output lines to BuildKit status messages."""

    def __init__(self, ref: str, clock: Clock) -> None:
        self._ref = ref
        self._clock = clock
        self._open: dict[str | None, pb.Vertex] = {}
        """The unfinished step of each stage."""
        self._current: pb.Vertex | None = None
        """The step that output belongs to."""

    def begin(self, name: str) -> pb.StatusResponse:
        """Complete all steps, and start one that belongs to no stage."""
        done = self._complete(*self._open)
        return pb.StatusResponse(vertexes=[*done, self._start(None, name)])

    def line(self, text: str) -> pb.StatusResponse:
        """Handle one line of the build's output."""
        if heading := parse_heading(text):
            return pb.StatusResponse(vertexes=self._switch_to(heading))
        if stage_end := STAGE_END.fullmatch(text):
            return pb.StatusResponse(vertexes=self._complete(stage_end[1]))
        if self._current is None:
            return self.begin("[internal] prepare")
        if text.startswith(CACHED):
            self._current.cached = True
            return pb.StatusResponse(vertexes=[self._current])
        log = pb.VertexLog(
            vertex=self._current.digest, timestamp=self._now(), stream=1, msg=f"{text}\n".encode()
        )
        return pb.StatusResponse(logs=[log])

    def export(self, image_id: str, tags: Sequence[str]) -> pb.StatusResponse:
        """Start the last step, which reports the image's id and names in the words that scripts look for."""
        response = self.begin("exporting to image")
        vertex, now = response.vertexes[-1].digest, self._now()
        for text in (f"writing image {image_id}", *(f"naming to {parse(tag).pull_name}" for tag in tags)):
            response.statuses.add(id=text, vertex=vertex, timestamp=now, started=now, completed=now)
        return response

    def end(self, error: str = "") -> pb.StatusResponse:
        """Complete all steps at the end of the build. An error belongs to the current one."""
        if error:
            for vertex in self._open.values():
                vertex.error = error if vertex is self._current else _CANCELED
        return pb.StatusResponse(vertexes=self._complete(*self._open))

    def _switch_to(self, heading: Heading) -> Sequence[pb.Vertex]:
        """Make a step the current one, and return the vertices that changed."""
        stage = f"stage {heading.stage} " if heading.stage else ""
        name = f"[{stage}{heading.position}] {heading.instruction}"
        previous = self._open.get(heading.stage)
        if previous is not None and previous.name == name:
            self._current = previous
            return []
        done = self._complete(None, heading.stage)
        return [*done, self._start(heading.stage, name)]

    def _start(self, stage: str | None, name: str) -> pb.Vertex:
        digest = hashlib.sha256(f"{self._ref} {name}".encode()).hexdigest()
        self._current = self._open[stage] = pb.Vertex(
            digest=f"sha256:{digest}", name=name, started=self._now()
        )
        return self._current

    def _complete(self, *stages: str | None) -> Sequence[pb.Vertex]:
        done = [self._open.pop(stage) for stage in stages if stage in self._open]
        for vertex in done:
            vertex.completed.CopyFrom(self._now())
        return done

    def _now(self) -> Timestamp:
        timestamp = Timestamp()
        timestamp.FromNanoseconds(int(self._clock.now() * 1e9))
        return timestamp
