"""Translate a user's Dockerfile, stage by stage, into the Dockerfile that buildah builds.

buildah looks up a step in its cache by the step's text, before it expands variables, so it would miss a change in a
variable's value. To prevent that, this module expands the variables in every instruction except RUN, and buildah sees
only literal values.
"""

from __future__ import annotations

import glob
import json
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import zip_longest
from typing import Literal

from node_agent.images.builds.dockerfile.copy_flags import split_flags
from node_agent.images.builds.dockerfile.inputs import (
    SELECTED,
    URL,
    WILDCARD,
    BaseImage,
    Contents,
    CopyOptions,
    Image,
    Inputs,
    MissingInput,
    Option,
    Selection,
    require,
)
from node_agent.images.builds.dockerfile.modes import apply_mode
from node_agent.images.builds.dockerfile.output import CONTEXT, EMPTY, STAGE, Step, Translation, stage_name
from node_agent.images.builds.dockerfile.run import add_file, one_line_script, translate_run
from node_agent.images.builds.dockerfile.stage import Stage, short_digest
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.budget import Budget
from pyswarm.images.dockerfiles import global_arguments, sources
from pyswarm.images.expansion import expand, expand_document
from pyswarm.images.instructions import HEREDOC, Instruction, exec_form, instructions

_PORTS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(/\w+)?")
_GIT_URL = re.compile(r"git@[^/]+:|(git|ssh)://|https?://[^#]*\.git(#|\Z)")
MAX_STAGES = 1000
_NEWLINE = "PYSWARM_NEWLINE"
_SCRIPT_SHOWN = 60
"""How many characters of a here-document are shown with its step."""


def translate(text: str, request: BuildImage, node_platform: str, inputs: Inputs) -> Translation:
    """Translate a user's Dockerfile into one for buildah. Only the stages that the build target needs are included.

    The request's build arguments, labels and target are applied in the result. Raises Invalid for a bad Dockerfile.

    `inputs` holds the external facts that the caller has fetched so far, such as the base images. If the translation
    needs one that is absent, it stops and names it in the result's `missing` field.
    """
    translator = _Translator(list(instructions(text)), request, node_platform, inputs)
    missing = None
    try:
        translator.run()
    except MissingInput as needed:
        missing = needed.key
    return Translation(
        stages=[stage.steps for stage in translator.stages],
        files=translator.files,
        arguments=translator.passed,
        writable=translator.writable,
        warnings=translator.warnings,
        missing=missing,
    )


class _Translator:
    def __init__(self, parsed: Sequence[Instruction], request: BuildImage, node: str, inputs: Inputs) -> None:
        self._request = request
        self._inputs = inputs
        self._node = node
        self._platform = next(iter(request.platforms), node)
        automatic = {**_platform_arguments("BUILD", node), **_platform_arguments("TARGET", self._platform)}
        self._arguments = {**automatic, **request.args}
        self._budget = Budget()
        self._globals = global_arguments(parsed, self._arguments, self._budget)
        self._blocks = _split(parsed)
        self._names = [_stage_name(block[0], number) for number, block in enumerate(self._blocks)]
        self._needed: set[int] = set()
        keywords = [each.keyword for each in parsed if not each.onbuild]
        # buildah ignores EXPOSE 53/udp after EXPOSE 53, unless both are in one instruction.
        self._ports_last = keywords.count("EXPOSE") > 1
        self._base_use: Literal["base", "run"] = (
            "run" if any(each.keyword == "RUN" for each in parsed) else "base"
        )
        declared = {word.partition("=")[0] for each in parsed if each.keyword == "ARG" for word in each.words}
        self.passed = {name: value for name, value in request.args.items() if name not in declared}
        self.stages: list[Stage] = []
        self.files: dict[str, str] = {}
        self.writable: dict[str, Contents] = {}
        self.warnings: list[str] = []

    def run(self) -> None:
        target = (
            self._find(self._request.target, len(self._blocks))
            if self._request.target
            else len(self._blocks) - 1
        )
        if target is None:
            raise Invalid(f'target stage "{self._request.target}" could not be found in the Dockerfile')
        self._mark_needed(target)
        for number, (start, *body) in enumerate(self._blocks[: target + 1]):
            if number not in self._needed:  # an empty stage keeps the numbering
                self.stages.append(Stage(name=str(number), budget=self._budget, steps=[Step("FROM scratch")]))
                continue
            stage = self._start_stage(start, self._names[number])
            triggers, stage.triggers = stage.triggers, []
            todo = [*(replace(each, onbuild=False) for each in triggers), *body]
            for instruction, following in zip(todo, [*todo[1:], None], strict=False):
                stage.escape = instruction.escape
                # An inherited trigger is translated once for each stage, and RUN looks at every argument.
                written = len(instruction.text) + sum(len(each.text) for each in instruction.documents)
                self._budget.spend(written + len(stage.arguments))
                if instruction.onbuild:
                    stage.triggers.append(instruction)
                else:
                    lines = list(self._translate(instruction, stage, following))
                    self._budget.spend(sum(map(len, lines)))
                    stage.steps += [
                        Step(*pair)
                        for pair in zip_longest(lines, [_summary(instruction)][: len(lines)], fillvalue="")
                    ]
        self._finish(self.stages[-1])

    # ------------------------------------------------------------------------------ stages

    def _find(self, name: str, before: int) -> int | None:
        """Return the number of the stage called `name` among the stages before number `before`, or None. Also returns
        None if an additional build context has that name, because the context takes precedence.
        """
        if name in self._request.additional_contexts:
            return None
        self._budget.spend(before)
        return next((n for n in range(before) if name.lower() in (self._names[n], str(n))), None)

    def _mark_needed(self, target: int) -> None:
        self._needed.add(target)
        for number in range(target, 0, -1):
            for instruction in self._blocks[number] if number in self._needed else ():
                for name in sources(instruction):
                    if (
                        "$" in name and instruction.keyword != "FROM"
                    ):  # known only once the stage is translated
                        self._budget.spend(number)
                        self._needed.update(range(number))
                    elif (found := self._find(self._expand(name, instruction), number)) is not None:
                        self._needed.add(found)

    def _expand(self, word: str, instruction: Instruction) -> str:
        """Expand a word with the arguments that are declared before the first FROM."""
        return expand(word, self._globals, instruction.escape, self._budget)

    def _start_stage(self, start: Instruction, name: str) -> Stage:
        base = self._expand(start.words[0], start)
        if not base:
            raise Invalid(
                f"{start.text}: the base image's name is empty: set the build argument that it uses"
            )
        flags = [self._expand(flag, start) for flag in start.flags]
        platforms = [flag.removeprefix("--platform=") for flag in flags if flag.startswith("--platform=")]
        if len(platforms) < len(flags):
            raise Invalid(f"{start.text}: FROM only supports the --platform flag")
        platform = next(filter(None, platforms), self._platform)
        parent = self._find(base, len(self.stages))
        if parent is not None:
            stage, reference = self.stages[parent].child(name), stage_name(parent)
        else:
            image = BaseImage() if base == "scratch" else self._image(base, platform, self._base_use)
            stage, reference = Stage.from_image(name, image, self._budget), image.id
        stage.steps.append(Step(f"FROM {reference} AS {stage_name(len(self.stages))}", start.text))
        if self._platform != self._node and parent is None:  # the cache does not tell platforms apart
            stage.steps.append(Step(f"ARG {_identifier(self._platform)}=1"))
        self.stages.append(stage)
        stage.steps += [Step(self._declare(stage, key, value)) for key, value in stage.arguments.items()]
        return stage

    def _image(self, name: str, platform: str, use: Literal["files", "base", "run"]) -> BaseImage:
        return require(self._inputs.images, Image(name, "" if platform == self._node else platform, use))

    def _source(self, name: str) -> tuple[str, int | None]:
        """Resolve the value of a `--from` flag. Returns the value to give buildah, and the number of the stage that it
        names (None if it does not name a stage).
        """
        number = self._find(name, len(self.stages) - 1)
        if number is not None and number not in self._needed:
            raise Invalid(
                f"--from={name} is not supported in a base image's ONBUILD trigger: the build skips that stage"
            )
        if number is not None:
            return stage_name(number), number
        location = self._request.additional_contexts.get(name, "docker-image://")
        return (
            self._image(name, self._platform, "files").id if location.startswith("docker-image://") else name
        ), None

    def _origin(self, reference: str) -> str:
        """Return the image id of a stage, or any other result of `_source` unchanged."""
        if reference.startswith(STAGE):
            return require(self._inputs.digests, Contents(reference, stage=True))
        return reference

    def _mount_input(self, fields: Mapping[str, str]) -> tuple[Mapping[str, str], str]:
        name, path = fields.get("from", ""), fields.get("source", "")
        reference = self._source(name)[0] if name else ""
        origin = self._origin(reference)
        digest = require(self._inputs.digests, Contents(name, path)) if origin == name else origin
        if "rw" not in fields:
            return {"from": reference} if reference else {}, digest
        # BuildKit discards the writes and buildah 1.28 does not, so each mount of a stage gets its own copy.
        identity = (origin, path, len(self.stages[-1].steps), fields.get("target"))
        context = f"pyswarm-writable-{short_digest(ascii(identity))}"
        self.writable[context] = Contents(origin, path)
        return {"from": context, "source": SELECTED}, digest

    def _finish(self, stage: Stage) -> None:
        """Append the closing instructions to the last stage: its VOLUME, EXPOSE and ONBUILD instructions, which were
        deferred until now, and a LABEL with the build request's labels.

        This works around two faults of buildah 1.28. It discards files that RUN writes below an already declared
        volume, and it ignores `--label` if the last step is cached.
        """
        final_steps = (
            [f"VOLUME {json.dumps([stage.quote(path) for path in stage.volumes])}"] if stage.volumes else []
        )
        final_steps += [f"EXPOSE {' '.join(stage.ports)}"] if stage.ports and self._ports_last else []
        final_steps += [f"ONBUILD {_trigger(each)}" for each in stage.triggers]
        stage.steps += [Step(line, line) for line in final_steps]
        labels = sorted(self._request.labels.items())
        if any("\n" in key + value for key, value in labels):
            stage.arguments[_NEWLINE] = self.passed[_NEWLINE] = "\n"
            stage.steps.append(Step(f"ARG {_NEWLINE}"))
        if labels:
            stage.steps.append(Step(f"LABEL {_pairs(stage, labels)}"))

    # ------------------------------------------------------------------------------ instructions

    def _translate(
        self, instruction: Instruction, stage: Stage, following: Instruction | None
    ) -> Iterator[str]:
        """Yield the buildah instructions that replace one instruction of the user's Dockerfile, and apply its effects
        to `stage`.
        """
        match instruction.keyword:
            case _ if not instruction.arguments and instruction.keyword not in ("CMD", "ENTRYPOINT"):
                raise Invalid(f"{instruction.keyword} requires at least one argument")
            case "ARG":
                yield from [self._argument(stage, word) for word in instruction.words]
            case "ENV" | "LABEL":
                yield _assignments(instruction, stage)
            case "RUN":
                yield translate_run(instruction, stage, self._mount_input, self.files)
            case "COPY" | "ADD":
                yield from self._copy(instruction, stage)
            case "WORKDIR":
                yield from _workdir(instruction, stage, following)
            case "USER":
                stage.user = stage.expand(instruction.rest)
                yield f"USER {stage.quote(stage.user)}"
            case "STOPSIGNAL":
                yield f"STOPSIGNAL {stage.quote(stage.expand(instruction.rest))}"
            case "VOLUME":
                stage.volumes += map(stage.expand, _paths(instruction))
            case "EXPOSE":
                words = stage.expand(instruction.rest).split()
                ports = [port for word in words for port in _each_port(word, self._budget)]
                stage.ports += ports
                if ports and not self._ports_last:
                    yield f"EXPOSE {' '.join(ports)}"
            case "SHELL":
                stage.shell = exec_form(instruction.rest) or ()
                yield instruction.text
            case "CMD" | "ENTRYPOINT" if stage.shell and exec_form(instruction.rest) is None:
                # buildah uses SHELL only for RUN
                yield f"{instruction.keyword} {json.dumps([*stage.shell, instruction.rest])}"
            case "HEALTHCHECK":
                yield self._healthcheck(instruction)
            case _:
                yield instruction.text

    def _argument(self, stage: Stage, word: str) -> str:
        name, equals, default = word.partition("=")
        value = self._arguments.get(
            name, stage.expand(default) if equals and name not in self._arguments else self._globals.get(name)
        )
        if value is None:
            return f"ARG {stage.quote(name)}"
        line = self._declare(stage, name, value)
        stage.arguments[name] = value
        return line

    def _declare(self, stage: Stage, name: str, value: str) -> str:
        self._budget.spend(len(name))
        if name in self._arguments:
            self.passed[name] = value
            return f"ARG {name}"
        return f"ARG {name}={stage.quote(value)}"

    def _copy(self, instruction: Instruction, stage: Stage) -> Iterator[str]:
        """Translate a COPY or ADD instruction for buildah.

        A here-document (`COPY <<EOF`) becomes a file in an additional build context, and is copied from there.
        """
        paths = [
            stage.expand(word)
            for word in _paths(instruction)
            if not (instruction.documents and HEREDOC.match(word))
        ]
        if any(
            _GIT_URL.match(path) for path in paths[:-1]
        ):  # buildah 1.28 would save the repository's web page
            raise Invalid(
                f"{instruction.text}: a git repository as a source is not supported: "
                "clone it in a RUN step, or pass it as an additional build context"
            )
        options, flags = split_flags(
            instruction, [stage.expand(flag) for flag in instruction.flags], paths[:-1]
        )
        flags = [
            f"--from={self._source(flag.removeprefix('--from='))[0]}" if flag.startswith("--from=") else flag
            for flag in flags
        ]
        has_patterns = any(map(WILDCARD.search, paths[:-1])) and not any(map(URL.match, paths[:-1]))
        if len(paths) > 1 and (has_patterns or options != CopyOptions()):
            lines = list(self._copy_selected(instruction, options, flags, paths, stage))
            # A step that copies nothing still appears in the output, and creates a pending WORKDIR.
            yield from lines or [f"COPY --from={CONTEXT} {EMPTY} ./"]
        elif len(paths) > 1 or not instruction.documents:
            yield _copy_line(instruction.keyword, flags, paths, stage)
        if instruction.documents:
            texts = [
                (d.name, expand_document(d.text, stage.variables, self._budget) if d.expand else d.text)
                for d in instruction.documents
            ]
            mode = (
                []
                if any(flag.startswith("--chmod=") for flag in flags)
                else [f"--chmod={apply_mode(options.mode, 0o644):04o}"]
            )
            files = [add_file(name, text, self.files) for name, text in texts]
            yield _copy_line("COPY", [f"--from={CONTEXT}", *flags, *mode], [*files, *paths[-1:]], stage)

    def _copy_selected(
        self,
        instruction: Instruction,
        options: CopyOptions,
        flags: Sequence[str],
        paths: Sequence[str],
        stage: Stage,
    ) -> Iterator[str]:
        """Translate a COPY or ADD whose files pyswarm selects. Yields nothing if no source matches."""
        *patterns, target = paths
        reference = next((flag.removeprefix("--from=") for flag in flags if flag.startswith("--from=")), "")
        other_flags = [flag for flag in flags if not flag.startswith("--from=")]
        unpack = instruction.keyword == "ADD" and options != CopyOptions()
        into_directory = target.rpartition("/")[2] in ("", ".")
        # ADD may mix URLs, archives and plain files, and a later source overwrites an earlier one.
        for group in [(pattern,) for pattern in patterns] if unpack else [tuple(patterns)]:
            selection = Selection(
                instruction.text, self._origin(reference), group, options, unpack, into_directory
            )
            selected = require(self._inputs.selections, selection)
            if selected.image:
                yield _copy_line(
                    "COPY", [f"--from={selected.image}", *other_flags], [f"/{SELECTED}/*", target], stage
                )
            if selected.direct:
                direct = map(glob.escape, selected.direct) if unpack else selected.direct
                yield _copy_line(instruction.keyword, flags, [*direct, target], stage)

    def _healthcheck(self, instruction: Instruction) -> str:
        kept = [flag for flag in instruction.flags if not flag.startswith("--start-interval=")]
        if kept == instruction.flags or require(self._inputs.options, Option("--healthcheck-start-interval")):
            return instruction.text
        self.warnings.append(
            "this node's buildah ignores HEALTHCHECK --start-interval: set start_interval in the service's healthcheck"
        )
        return " ".join((instruction.keyword, *kept, instruction.arguments))


def _split(parsed: Sequence[Instruction]) -> Sequence[Sequence[Instruction]]:
    """Group the instructions into stages, each beginning with its FROM."""
    blocks: list[list[Instruction]] = []
    for instruction in parsed:
        if instruction.keyword == "FROM" and instruction.onbuild:
            raise Invalid("FROM is not allowed as an ONBUILD trigger")
        if instruction.keyword == "FROM":
            blocks.append([instruction])
        elif blocks:
            blocks[-1].append(instruction)
        elif instruction.keyword != "ARG":
            raise Invalid(f"{instruction.text}: only ARG may come before the Dockerfile's first FROM")
    if not blocks:
        raise Invalid("the Dockerfile cannot be empty: it needs a FROM instruction")
    if len(blocks) > MAX_STAGES:
        raise Invalid(f"the Dockerfile has more than {MAX_STAGES} stages: split it")
    return blocks


def _stage_name(start: Instruction, number: int) -> str:
    match [word.lower() for word in start.words]:
        case [_]:
            return str(number)
        case [_, "as", name]:
            return name
        case _:
            raise Invalid(f"{start.text}: write FROM IMAGE, or FROM IMAGE AS NAME")


def _platform_arguments(prefix: str, platform: str) -> Mapping[str, str]:
    parts = zip(("OS", "ARCH", "VARIANT"), [*platform.split("/"), "", ""], strict=False)
    return {f"{prefix}PLATFORM": platform, **{prefix + name: value for name, value in parts}}


def _identifier(platform: str) -> str:
    return "PYSWARM_" + re.sub(r"\W", "_", platform).upper()


def _assignments(instruction: Instruction, stage: Stage) -> str:
    """Translate an ENV or LABEL instruction. Variables are expanded before any assignment takes effect, so in
    `ENV A=1 B=$A`, B gets the previous value of A."""
    words = instruction.words
    if "=" not in words[0] and len(words) > 1:
        words = [f"{words[0]}={instruction.arguments[len(words[0]) :].strip()}"]
    if bare := [word for word in words if "=" not in word]:
        raise Invalid(f"{instruction.text}: {bare[0]} has no value: write NAME=value")
    pairs = [
        (stage.expand(key), stage.expand(value)) for key, _, value in (word.partition("=") for word in words)
    ]
    line = f"{instruction.keyword} {_pairs(stage, pairs)}"
    for key, value in pairs if instruction.keyword == "ENV" else ():
        stage.env[key] = value
        stage.arguments.pop(key, None)
    return line


def _workdir(instruction: Instruction, stage: Stage, following: Instruction | None) -> Iterator[str]:
    """Translate a WORKDIR instruction for buildah.

    buildah creates the directory only when a later instruction adds a layer, and may not give it to the current USER.
    To create it right away, this adds a COPY of an empty directory. The COPY is omitted if the user is root and the
    next instruction is sure to create the directory.
    """
    path = posixpath.join(stage.working_dir, stage.expand(instruction.rest))
    stage.working_dir = "/" + posixpath.normpath(path).lstrip("/")
    yield f"WORKDIR {stage.quote(stage.working_dir)}"
    if stage.user not in ("", "0", "root"):
        yield f"COPY --from={CONTEXT} --chown={stage.quote(stage.user)} {EMPTY} ./"
    elif following is None or following.onbuild or not _is_plain_layer(following):
        yield f"COPY --from={CONTEXT} {EMPTY} ./"


def _is_plain_layer(instruction: Instruction) -> bool:
    return instruction.keyword in ("RUN", "COPY", "ADD") and not any(
        flag.startswith("--chown") for flag in instruction.flags
    )


def _pairs(stage: Stage, pairs: Sequence[tuple[str, str]]) -> str:
    return " ".join(f"{stage.quote(key)}={stage.quote(value)}" for key, value in pairs)


def _paths(instruction: Instruction) -> Sequence[str]:
    return exec_form(instruction.arguments) or instruction.words


def _copy_line(keyword: str, flags: Sequence[str], paths: Sequence[str], stage: Stage) -> str:
    stage.budget.spend(sum(map(len, flags)))
    quoted = [stage.quote(path) for path in paths]
    return " ".join((keyword, *flags, " ".join(paths) if quoted == paths else json.dumps(quoted)))


def _each_port(word: str, budget: Budget) -> Sequence[str]:
    """Expand a port range in EXPOSE into single ports, because buildah would treat the whole range as one port."""
    found = _PORTS.fullmatch(word.rpartition(":")[2])
    if found is None or not int(found[1]) <= int(found[2] or found[1]) <= 65535:
        raise Invalid(f"EXPOSE {word}: write PORT or FIRST-LAST, optionally with /tcp, /udp or /sctp")
    ports, protocol = range(int(found[1]), int(found[2] or found[1]) + 1), (found[3] or "").lower()
    budget.spend(len(ports) * (32 + len(protocol)))  # each port is a string of its own
    return [f"{port}{protocol}" for port in ports]


def _trigger(instruction: Instruction) -> str:
    """Return the text to store in the image for an instruction that follows ONBUILD. A RUN with a here-document is
    rewritten as one line. Raises Invalid for other uses of here-documents."""
    if not instruction.documents:
        return instruction.text
    if instruction.keyword != "RUN" or instruction.documents[0].text.startswith("#!"):
        raise Invalid(
            f"ONBUILD {instruction.text}: here-documents are supported in ONBUILD only as shell scripts for RUN"
        )
    return " ".join(("RUN", *instruction.flags, one_line_script(instruction)))


def _summary(instruction: Instruction) -> str:
    if not instruction.documents:
        return instruction.text
    script = " ".join(instruction.documents[0].text.split())
    return (
        f"{instruction.text} ({script if len(script) <= _SCRIPT_SHOWN else f'{script[:_SCRIPT_SHOWN]}...'})"
    )
