"""Makes a generated case untidy, as real projects are: in its modes, archives, arguments, text, patterns and names."""

import random
import re
from typing import Any

from tests.builds.archives import COMPRESSIONS, DAMAGES

DIRECTORY_MODES = ("700", "750", "711", "775", "777", "2775", "1777")
MODE_PROBES = (
    "USER app\nRUN --mount=target=/mnt (stat -c '%n %a' /mnt /mnt/src; cat /mnt/b.txt) > /tmp/modes; true",
    "RUN --mount=from=extra,target=/mnt stat -c %a /mnt > /tmp/named-mode",
    "RUN --mount=source=src,target=/mnt,rw stat -c %a /mnt /mnt/* > /tmp/inner-modes",
    "COPY . /whole/context",
    "COPY src /only/src",
    "COPY --from=extra / /whole/extra",
)
STRAY_ARGUMENTS = {"STRAY": "tools", "TARGETVARIANT": "v9", "HTTP_PROXY": "", "EMPTY": "", "global": "lower"}
GLOBAL_LINES = (
    "ARG DERIVED=${STRAY:-unset}",
    "ARG DERIVED=$STRAY STRAY",
    "ARG STRAY\nARG DERIVED=from-$STRAY",
    "ARG STRAY=default DERIVED=${STRAY}",
    "ARG EMPTY=default\nARG DERIVED=${EMPTY-unset}${EMPTY:-empty}",
    "ARG DERIVED=$TARGETVARIANT${HTTP_PROXY+proxy}",
    "ARG DERIVED=first\nARG DERIVED",
)
ARGUMENT_LINES = (
    "LABEL stray=${STRAY:-unset} proxy=${HTTP_PROXY-unset}",
    "ARG STRAY\nLABEL declared=$STRAY",
    "ARG EMPTY=default\nLABEL empty=${EMPTY-unset}",
    "ARG TARGETVARIANT\nLABEL variant=$TARGETVARIANT",
    "ARG ONE=1 TWO=${ONE:-unset}\nLABEL two=$TWO",
    "ARG AGAIN=first\nARG AGAIN\nLABEL again=${AGAIN-unset}",
    "ENV STRAY=variable\nARG STRAY\nLABEL both=$STRAY",
    "WORKDIR /two words",
    "ENV NOTE value # not a comment",
    "VOLUME /one # two",
    'CMD ["serve"] # not JSON',
    "CMD ['single']",
    "COPY a.txt b.txt /no-slash",
    "COPY -- a.txt /dashes/",
)
ESCAPE_LINES = (
    "LABEL drive=C:\\\\\nLABEL after=drive",
    "RUN echo > /tmp/slashes a\\\\\nUSER app",
    "CMD echo three\\\\\\\nLABEL after=three",
    "CMD echo spaces\\\\ \t\nLABEL after=spaces",
    "LABEL split=one\\\ntwo",
    "LABEL first=1 \\ \t\n\n  # a comment \\\n  second=2",
    "LABEL lone=1 \\\n\\\n  escape=2",
    "LAB\\\nEL keyword=split",
    "# a comment \\\nLABEL after=comment",
    "# escape=`\nLABEL late=directive",
    'LABEL quoted="one \\\n  two" dollar=\\$A',
    'LABEL mixed="a\\"b\\\\c\\d" single=\'a\\b\' space=a\\ b',
    "ENV WINDOWS C:\\\\dir\\ name",
    'LABEL return="a\rb"',
    "# a comment\rLABEL hidden=return",
    "LABEL feed=1\fother=2",
    'LABEL wide="a\u00a0b\u2028c"',
    "CMD echo wide\\\u00a0\nLABEL after=wide",
    'CMD ["a\\tb", \\\n  "\\u00e9\\\\"]',
    'CMD ["C:\\dir"]',
    'COPY "a.txt" \'b.txt\' "/quoted/"',
    "COPY --chown=\"5:6\" --chmod='640' a.txt /quoted-flags/",
    "WORKDIR /with\\ space",
    'WORKDIR "/quoted dir"',
)
GLOB_FILES = (
    "g/a1",
    "g/a2",
    "g/B1",
    "g/.dot",
    "g/!x",
    "g/^x",
    "g/-x",
    "g/]x",
    "g/*",
    "g/é",
    "g/d/a1",
    "g/d/e/a1",
)
GLOBS = (
    *(
        "g/*",
        "g/?",
        "g/??",
        "g/.*",
        "g/a[12]",
        "g/[a-z]1",
        "g/[A-z]?",
        "g/[^a]*",
        "g/[!a]*",
        "g/[*]",
        "g/[a^]*",
    ),
    *("g/[\\\\]]x", "g/[\\\\-a]*", "g/\\*", "g/{a1,a2}*", "g/*/a1", "g/*/", "g/**", "g/**/a1"),
    *("*/a?", "./g//a*", "g/d/../a*", "/g/*1", "g/*/*", "g/none*", "?/d", "g/[[:alpha:]]*"),
)
IGNORE_FILES = (
    "\ufeffg/a1\r\n  g/a2  \r\n# g/B1\r\n",
    "g/[!a]*",
    "g/[^a]*",
    "g/\\*\ng/\\!x",
    "g/**\n!g/d/e",
    "**/a1\n! g/d/**",
    "./g/d/\n/g/../g/a?",
    "g/**1",
    "**1",
    "**a?",
    "g/.*\n #g\ng/a1 # a comment",
)
REFUSED_LINES = (
    "FROM base AS one two",
    "EXPOSE 80 # a comment",
    "ENV A=1 stray",
    "ENV ALONE",
    'LABEL open="quote',
    "COPY a.txt",
    "COPY --stray a.txt /",
    "HEALTHCHECK NONE stray",
    "LABEL comment=1 \\ # a comment\n  next=2",
    "CMD [1]",
)
"""BuildKit fails on these, so they are rare."""
_COMPARED_DAMAGES = [damage for damage in DAMAGES if damage not in ("changed byte", "cut in the trailer")]
"""BuildKit often misses the other two, because it stops reading before the checksum. pyswarm fails (ADR 0270)."""
_CHANGEABLE = re.compile(r"(?m)^(COPY|ADD|ENV|LABEL|USER|WORKDIR|EXPOSE|FROM) (?!--parents)")


def make_untidy(case: dict[str, Any], seed: int) -> dict[str, Any]:
    return _Untidier(case, seed).case()


class _Untidier:
    def __init__(self, case: dict[str, Any], seed: int) -> None:
        self._random = random.Random(f"untidy {seed}")
        self._case = case
        self._files = case["files"]
        self._first_lines: list[str] = []
        self._last_lines: list[str] = []
        self._base = "base"

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def case(self) -> dict[str, Any]:
        self._add_globs()
        for change in (self._change_modes, self._add_archive, self._add_arguments):
            if self._chance(0.5):
                change()
        self._last_lines += self._random.sample(ESCAPE_LINES, 3)
        if self._chance(0.06):
            self._last_lines.append(self._random.choice(REFUSED_LINES))
        style = self._random.random()
        for build in (self._case, *self._case["rebuilds"]):
            if "dockerfile" in build:
                lines = [*self._first_lines, self._with_base(build["dockerfile"]), *self._last_lines]
                build["dockerfile"] = _restyle("\n".join(lines), random.Random(style))
        self._add_other_names()
        self._case["contexts"] = ["extra"]
        return self._case

    def _has_shell(self) -> bool:
        return "FROM scratch" not in self._case["dockerfile"]

    def _with_base(self, dockerfile: str) -> str:
        return dockerfile.replace("FROM base ", f"FROM {self._base} ")

    def _change_modes(self) -> None:
        names = (".", "src", "src/deep", "../extra")
        self._case["modes"] = {name: self._random.choice(DIRECTORY_MODES) for name in names}
        probes = [probe for probe in MODE_PROBES if self._has_shell() or "RUN" not in probe]
        self._last_lines += self._random.sample(probes, 2)

    def _add_archive(self) -> None:
        self._files["vendor.tar"] = {
            "archive": self._random.choice(list(COMPRESSIONS)),
            "damage": self._random.choice(_COMPARED_DAMAGES) if self._chance(0.6) else None,
        }
        self._last_lines.append("ADD vendor.tar /vendor/")

    def _add_arguments(self) -> None:
        self._case["args"] = {**self._case["args"], **STRAY_ARGUMENTS}
        line = self._random.choice(GLOBAL_LINES)
        self._first_lines.append(line)
        if not re.search(r"(?<![${])STRAY", line):
            self._base = "${STRAY:-base}"
        self._last_lines += ["ARG DERIVED\nLABEL derived=$DERIVED", *self._random.sample(ARGUMENT_LINES, 3)]

    def _add_globs(self) -> None:
        self._files |= {name: name for name in GLOB_FILES}
        for number, glob in enumerate(self._random.sample(GLOBS, 3)):
            self._last_lines.append(f"COPY {glob} /glob{number}/")
        if self._chance(0.35):
            self._files[".dockerignore"] = self._random.choice(IGNORE_FILES)
        # Without this, BuildKit would fail on a pattern that matches nothing, because it would not get the directory.
        self._last_lines.append("COPY g /not-ignored")

    def _add_other_names(self) -> None:
        if self._chance(0.3):
            name = self._random.choice(("Containerfile", "dockerfile"))
            self._files[name] = f"FROM scratch\nLABEL built={name}\n"
        # With --parents, BuildKit reads the Dockerfile from its standard input.
        if self._chance(0.15) and "--parents" not in self._case["dockerfile"]:
            self._files["Dockerfile.dockerignore"] = self._random.choice(IGNORE_FILES)


def _restyle(dockerfile: str, choices: random.Random) -> str:
    """Write a Dockerfile as another editor or author would."""

    def restyle_keyword(start: re.Match[str]) -> str:
        keyword = choices.choice((start[1], start[1], start[1].lower(), f" \t{start[1].title()}"))
        return keyword + choices.choice((" ", " ", "\t", "   ", " \\\n  ", " \\  \n\n# a comment\n\t"))

    dockerfile = _CHANGEABLE.sub(restyle_keyword, dockerfile)
    dockerfile += choices.choice(("", "\n", "\n\n  \n", "\nLABEL last=line \\", "\nLABEL last=line \\\n"))
    if choices.random() < 0.15:
        directive = choices.choice(("# escape=`", "#ESCAPE = ` ", "# check=skip=all\n# escape=`"))
        dockerfile = directive + "\n" + dockerfile.replace("\\", "`")
    elif choices.random() < 0.15:
        dockerfile = choices.choice(("# stray=1\n", "\n", "# a comment\n")) + "# escape=`\n" + dockerfile
    # BuildKit keeps a here-document's carriage returns, and pyswarm removes them on purpose.
    if choices.random() < 0.4 and "<<" not in dockerfile:
        dockerfile = dockerfile.replace("\n", choices.choice(("\r\n", "\r\n", "\r\r\n")))
    return choices.choice(("", "", "", "\ufeff")) + dockerfile
