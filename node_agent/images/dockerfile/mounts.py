"""`RUN --mount` for a buildah that takes absolute targets alone, gives secrets as files alone, and takes a step from
its cache although what it mounts has changed."""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass, field

from node_agent.images.dockerfile.stages import Contents, Stages
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import mount_fields


@dataclass(slots=True)
class Mounts:
    """Those of one step."""

    stages: Stages
    flags: list[str] = field(default_factory=list[str])
    exports: str = ""
    """What a shell has to run before the step's command."""

    def add(self, text: str) -> None:
        """Take what follows `--mount=`."""
        fields = {"type": "bind", **mount_fields(text)}
        if "target" in fields and not self._said(fields, "target").startswith("/"):
            fields["target"] = self.stages.absolute(self._said(fields, "target"))
        if fields.get("required") == "":
            fields["required"] = "true"
        if fields["type"] == "cache" and fields.get("sharing") == "private":
            fields["sharing"] = "locked"
        if fields["type"] == "secret" and "env" in fields:
            self._export(fields.pop("env"), fields)
            if "target" not in fields:
                return
        self._mount(fields)
        if fields["type"] == "bind":
            self._follow(self._said(fields, "from"), self._said(fields, "source"))

    def _said(self, fields: dict[str, str], name: str) -> str:
        return self.stages.value(fields.get(name, ""))()

    def _mount(self, fields: dict[str, str]) -> None:
        words = (f"{name}={value}" if value else name for name, value in fields.items())
        self.flags.append(f"--mount={','.join(words)}")

    def _follow(self, origin: str, path: str) -> None:
        """The cache goes by the step's text. So that gets a digest of what is mounted, as the name of a secret that
        nobody has: nothing is mounted for such a one."""
        stage = self.stages.named(origin)
        if stage is not None:
            stage.mounted = True
        words = self.stages.ask(Contents(stage.name, stage=True) if stage else Contents(origin, path))
        self._mount(
            {"type": "secret", "id": f"contents-{hashlib.sha256(str(words).encode()).hexdigest()[:32]}"}
        )

    def _export(self, name: str, fields: dict[str, str]) -> None:
        """The dot keeps the line breaks at a secret's end; a shell with `-x` would show it on standard error."""
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
            raise Invalid(f"RUN --mount=type=secret: env={name} is no name of a variable")
        file = f"/.secret-{name}"
        id = fields.get("id") or fields.get("target", "").rpartition("/")[2]
        self._mount({**fields, "id": id, "target": file, "mode": "0444"})
        read = f'{name}="$(cat {file}; echo .)"; export {name}="${{{name}%.}}"'
        self.exports += f"if [ -e {file} ]; then {read}; fi 2>/dev/null; "
