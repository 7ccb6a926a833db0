"""Instructions written anew.

A script of `RUN <<EOF` goes to the step's shell as text, so that its SHELL is honoured; one that begins with `#!`, and
a file of `COPY <<EOF`, comes from a further build context.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from node_agent.images.dockerfile.mounts import Mounts
from node_agent.images.dockerfile.reading import HEREDOC, WORD, Instruction, instructions, split_flags
from node_agent.images.dockerfile.stages import Answer, Knows, Question, Stage, Stages

CONTEXT = "pyswarm-heredocs"
"""Name of the build context that has the files."""
_IDLE = "ARG PYSWARM_MOUNTED\n"
"""Ends a stage that is mounted: buildah 1.28 mounts it without its last step when that came from the cache."""
_RANGE = re.compile(r"(?<!\S)(\d{1,5})-(\d{1,5})((?:/\w+)?)(?!\S)")
_SHOWN = 60
"""Characters of a script that are shown of it."""


@dataclass(frozen=True, slots=True)
class Written:
    """A Dockerfile for buildah."""

    text: str
    files: Mapping[str, str]
    """What the context CONTEXT has to have, by path; all of them executable by everybody."""
    steps: Mapping[str, str]
    """How people wrote the steps that read otherwise now."""
    questions: Sequence[Question] = ()
    """What has to be answered before the text is right. A later one may change with the answer to the first."""
    warnings: Sequence[str] = ()

    def as_people_wrote(self, line: str) -> str:
        """What buildah says of a step, in the words of the original."""
        for ours, theirs in self.steps.items():
            line = line.replace(ours, theirs)
        return line


def written(
    text: str,
    arguments: Mapping[str, str],
    target: str = "",
    answers: Mapping[Question, Answer] | None = None,
) -> Written:
    """The Dockerfile without what old releases of buildah do not know. `arguments` and `target` are the build's. Raises
    Invalid for a here-document without an end."""
    files: dict[str, str] = {}
    steps: dict[str, str] = {}
    known = Stages(arguments, answers or {})
    lines: list[str] = []
    warnings: list[str] = []
    ends: list[tuple[int, Stage]] = []
    for each in instructions(text):
        if each.word == "FROM" and known.all:
            ends.append((len(lines), known.all[-1]))
        known.see(each)
        if each.word in ("COPY", "ADD"):
            lines.append(_copy(each, known, files))
        elif each.word == "RUN" and (each.documents or each.rest.startswith("--")):
            line = _run(each, known, files)
            steps[line.strip()] = _summary(each)
            lines.append(line)
        elif each.word == "HEALTHCHECK":
            lines.append(_healthcheck(each, known, warnings))
        elif each.word == "EXPOSE" and _RANGE.search(each.rest):
            lines.append(f"{each.head}{_RANGE.sub(_each_port, each.rest)}\n")
        elif each.word in ("CMD", "ENTRYPOINT"):
            lines.append(_in_its_shell(each, known.shell))
        else:
            lines.append(each.raw)
    for end, stage in ends:
        lines[end] = (_IDLE if stage.mounted else "") + lines[end]
    return Written("".join(lines), files, steps, known.questions(target), warnings)


def _run(each: Instruction, known: Stages, files: dict[str, str]) -> str:
    flags, command = split_flags(each.rest)
    mounts, others = Mounts(known), list[str]()
    for flag in flags:
        if flag.startswith("--mount="):
            mounts.add(flag.removeprefix("--mount="))
        elif flag not in ("--network=default", "--security=sandbox"):
            others.append(flag)
    if each.documents:
        first, alone = each.documents[0], HEREDOC.match(command) is not None
        if alone and first.text.startswith("#!"):
            source, command = _file(first.name, first.text, files), f"/run/heredoc/{first.name}"
            others.append(f"--mount=type=bind,from={CONTEXT},source={source},target={command}")
        else:
            documents = (f"{d.text}{d.name}" for d in each.documents)
            command = _evaluated(first.text if alone else "\n".join((command, *documents)))
    return f"{each.head}{' '.join((*mounts.flags, *others, _after(mounts.exports, command)))}\n"


def _after(exports: str, command: str) -> str:
    """A command, as text or as a list, with a shell's commands before it."""
    if exports and command.startswith("["):
        with suppress(ValueError):
            return json.dumps(["/bin/sh", "-c", f'{exports}exec "$@"', "sh", *json.loads(command)])
    return exports + command


def _each_port(ports: re.Match[str]) -> str:
    """buildah takes a range for the name of one port."""
    return " ".join(f"{number}{ports[3]}" for number in range(int(ports[1]), int(ports[2]) + 1)) or ports[0]


def _in_its_shell(each: Instruction, shell: str) -> str:
    """buildah heeds SHELL for RUN alone."""
    if shell and not each.rest.startswith("[") and "ONBUILD" not in each.head.upper():
        with suppress(ValueError, TypeError):  # buildah says what is wrong with it
            return f"{each.head}{json.dumps([*json.loads(shell), each.rest.strip()])}\n"
    return each.raw


def _healthcheck(each: Instruction, known: Stages, warnings: list[str]) -> str:
    flags, command = split_flags(each.rest)
    kept = [flag for flag in flags if not flag.startswith("--start-interval=")]
    if kept == flags or known.ask(Knows("--healthcheck-start-interval")):
        return each.raw
    warnings.append(
        "this node's buildah leaves HEALTHCHECK's --start-interval out: say it in the service's health check"
    )
    return f"{each.head}{' '.join((*kept, command))}\n"


def _evaluated(script: str) -> str:
    """A shell's command, on one line, that runs a script of several."""
    text = script.rstrip("\n").replace("\\", "\\\\").replace("\n", "\\n").replace("'", "\\0047")
    return f"""eval "$(printf %b '{text.replace("<<", "<" + chr(92) + "0074")}')\""""


def _copy(each: Instruction, known: Stages, files: dict[str, str]) -> str:
    flags, rest = split_flags(each.rest)
    kept = [flag for flag in flags if flag.partition("=")[0] != "--link"]
    if not each.documents:
        return each.raw if kept == flags else f"{each.head}{' '.join((*kept, rest))}\n"
    *sources, target = WORD.findall(rest)
    others = [word for word in sources if not HEREDOC.match(word)]
    made = [_file(d.name, known.put_in(d.text) if d.expand else d.text, files) for d in each.documents]
    mode = [] if any(flag.startswith("--chmod=") for flag in kept) else ["--chmod=0644"]
    lines = [f"{each.head}{' '.join((*kept, *others, target))}\n"] if others else []
    head = re.sub(r"\bADD\b", "COPY", each.head, flags=re.IGNORECASE)
    return "".join((*lines, f"{head}{' '.join((f'--from={CONTEXT}', *kept, *mode, *made, target))}\n"))


def _file(name: str, text: str, files: dict[str, str]) -> str:
    """The path of a file with that text; it changes with it, so that buildah's cache notices."""
    path = f"{hashlib.sha256(text.encode(errors='surrogateescape')).hexdigest()[:16]}/{name}"
    files[path] = text
    return path


def _summary(each: Instruction) -> str:
    if not each.documents:
        return f"RUN {each.rest.strip()}"
    script = " ".join(each.documents[0].text.split())
    shown = script if len(script) <= _SHOWN else f"{script[:_SHOWN]}..."
    return f"RUN {each.rest.strip()} ({shown})"


def ignore_file(patterns: Iterable[tuple[str, bool]]) -> str:
    """A `.dockerignore` for buildah, which takes the blanks round a name for parts of it."""
    return "".join(
        f"{'!' if exception else ''}{chr(92) if pattern.startswith(('#', '!')) else ''}{pattern}\n"
        for pattern, exception in patterns
    )
