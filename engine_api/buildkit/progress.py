"""Reports a build's progress in BuildKit's format: one vertex per step, with its times and output."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from engine_api.buildkit.pb import messages_pb2 as pb
from pyswarm.clock import Clock
from pyswarm.images.dockerfiles import STEP_LINE
from pyswarm.images.references import parse


class Steps:
    """Converts buildah's output lines to BuildKit status messages."""

    def __init__(self, ref: str, clock: Clock) -> None:
        self._ref = ref
        self._clock = clock
        self._current: pb.Vertex | None = None

    def begin(self, name: str) -> pb.StatusResponse:
        """Start the next step and complete the previous one."""
        done = self._end("")
        digest = hashlib.sha256(f"{self._ref} {name}".encode()).hexdigest()
        self._current = pb.Vertex(digest=f"sha256:{digest}", name=name, started=self._now())
        return pb.StatusResponse(vertexes=[*done, self._current])

    def line(self, text: str) -> pb.StatusResponse:
        """Handle one line of buildah's output."""
        if found := STEP_LINE.match(text):
            return self.begin(f"[{found[1]}] {found[2]}")
        if self._current is None:
            return self.begin("[internal] prepare")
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
        """Complete the last step at the end of the build."""
        return pb.StatusResponse(vertexes=self._end(error))

    def _end(self, error: str) -> Sequence[pb.Vertex]:
        if self._current is None:
            return []
        self._current.completed.CopyFrom(self._now())
        self._current.error = error
        done, self._current = self._current, None
        return [done]

    def _now(self) -> Timestamp:
        timestamp = Timestamp()
        timestamp.FromNanoseconds(int(self._clock.now() * 1e9))
        return timestamp
