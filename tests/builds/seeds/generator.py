"""Turns a seed into a case in the format of corpus.yml: a Dockerfile, its context, and one edit."""

import hashlib
import json
import random
import re
from dataclasses import dataclass, field
from typing import Any

from tests.builds.seeds.untidy import make_untidy

Case = dict[str, Any]

LAST_TIDY_SEED = 1000
"""Later seeds have one generated stage, with untidy input."""
MARKER = re.compile(r"ran-\d+-(\d+)")
"""Each RUN prints its seed and its number. Quotes keep the instruction's own text from matching."""
PORT = 8000
DOWNLOAD = "downloaded\n"
DOWNLOADS = {"note.txt": DOWNLOAD, "remote.tgz": {"tar": {"remote/file": "packed"}}}
"""The files that ADD can fetch from `PORT` on loopback."""

METADATA = (
    "ARG A",
    "ARG A=default B",
    "ARG GLOBAL",
    "ARG E=argument",
    "ARG TARGETOS TARGETPLATFORM",
    "ENV E=$A",
    'ENV A=variable F="${B:-no b} ${A:+a}"',
    "ENV E two  words",
    "ENV PATH=/opt:$PATH \\\n  # a comment\n  G=${PATH%%:*}",
    "ENV HOME=/tmp H='$A'",
    'LABEL version="$A" "with space"=${GLOBAL-unset}',
    "label inherited=replaced",
    "MAINTAINER A Person <person@example.test>",
    "EXPOSE 80 53/udp",
    "EXPOSE 7000-7002/tcp 53",
    "VOLUME /data",
    'VOLUME ["/app", "/volume$A"]',
    "STOPSIGNAL SIGQUIT",
    "STOPSIGNAL 9",
    "USER app",
    "USER app:extra",
    "USER 1234",
    "USER root",
    "WORKDIR /app",
    "WORKDIR nested/dir$A",
    "WORKDIR /linked/work",
    "WORKDIR ..",
    "CMD echo $A",
    'CMD ["serve", "$A"]',
    "CMD []",
    "ENTRYPOINT exec serve",
    'ENTRYPOINT ["/bin/sh", "-c"]',
    'SHELL ["/bin/env", "SHELLED=yes", "/bin/sh", "-c"]',
    "HEALTHCHECK NONE",
    "HEALTHCHECK --interval=1m3s --timeout=2s --retries=4 CMD test -e /$A",
    'HEALTHCHECK --start-period=5s --start-interval=500ms CMD ["true"]',
    "ONBUILD ENV TRIGGERED=$A",
    "ONBUILD COPY a.txt /triggered/",
)
COMMANDS = (
    "rm /data/file",
    "rm -r /data/sub",
    "rm -r /data/sub; mkdir /data/sub; echo new > /data/sub/new",
    "rm -r /data/sub; echo file > /data/sub",
    "rm /data/file; mkdir /data/file",
    "rm -r /data/* /app/*",
    "rm -r /data; mkdir -m 711 /data",
    "mv /data/sub /data/moved",
    "mv /data/file /data/renamed",
    "echo more >> /data/file",
    "echo $A > here",
    "echo new > /data/one; ln /data/one /data/two",
    "ln /data/file /data/again",
    "ln -s /data/file /data/absolute; ln -s ../../missing /data/dangling",
    "chmod 4755 /data/file; chmod 2775 /data",
    "chmod 700 /data/capable",
    "chown -R app:extra /data",
    "chown -h 70000:70001 /data/file /linked",
    "mkfifo /data/pipe",
    "mkdir -p /run/empty /root/.cache",
    "mkdir -m 1777 /data/shared; touch /data/shared/é",
    "cp -a /app /data/app",
)
"""They may fail, for example for lack of permission. The step goes on."""
OWNERS = ("app", "app:extra", "5", "5:6", "70000:70001", "root:app")
MODES = ("600", "0755", "4750", "u+x", "go-r", "a=rX")
EXCLUSIONS = ("*.md", "**/*.md", "deep", "sub", "**/file")
IGNORED = ("**/*.md", "src/deep", "src/*\n!src/main.py", "**/*.md\n!src/**/notes.*", "/unused", "Dockerfile")
FILE_SOURCES = ("a.txt", "./run.sh", "/src/main.py", "link", "setuid", "../a.txt", "pack.tgz", "[[]id].js")
TREE_SOURCES = ("src", "src/", ".", "*.txt", "src/*", "a.txt run.sh src", "a.txt none*", "srclink", "empty")
DIRECTORIES = ("/app/", "/app/", "./", "/data/", "/linked/", "/new/deep/", "relative/", "/to$A/")
FILE_EDITS = (
    {"a.txt": "edited"},
    {"src/main.py": "edited"},
    {"src/deep/notes.md": "edited"},
    {"src/readme.md": None},
    {"src/added.py": "added", "c.txt": "added"},
    {"b.txt": None, "renamed.txt": "b"},
    {"unused": "edited"},
    {"b.txt": "b", "src/readme.md": "read me"},  # only the times change
    {"src/readme.md": {"text": "read me", "mode": "600"}, "run.sh": "run"},
    {"src/readme.md": {"text": "read me", "owner": "8:9"}},
    {"link": {"link": "b.txt"}, "src/alias": {"link": "readme.md"}},
    {"pack.tgz": {"tar": {"packed/other": "edited"}}},
    {"../extra/named": "edited"},
    {".dockerignore": "**/*.md"},
)


def generate(seed: int) -> Case:
    if seed <= LAST_TIDY_SEED:
        return _Generator(seed).case(stage_counts=(1, 1, 2, 2, 3))
    return make_untidy(_Generator(seed).case(stage_counts=(1,)), seed)


@dataclass
class _Stage:
    name: str
    has_shell: bool
    paths: list[str] = field(default_factory=list)
    """Absolute paths that exist in the stage."""


class _Generator:
    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._random = random.Random(seed)
        self._runs = 0
        self._finished: list[_Stage] = []
        self._stage = _Stage("", has_shell=False)

    def _pick(self, *choices: Any) -> Any:
        return self._random.choice(choices)

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _maybe(self, probability: float, *choices: str) -> str:
        return self._pick(*choices) if self._chance(probability) else ""

    def case(self, stage_counts: tuple[int, ...]) -> Case:
        lines = ["ARG GLOBAL=global BASE=base"]
        for number in range(self._pick(*stage_counts)):
            lines += self._write_stage(f"stage{number}")
        dockerfile = _text(lines)
        return {
            "dockerfile": dockerfile,
            "files": self._context(),
            "args": self._pick({}, {"A": "1"}, {"A": "1", "B": "b c"}, {"GLOBAL": "given", "no_proxy": "a"}),
            "labels": self._pick({}, {}, {"version": "given"}),
            "secrets": {"token": "secret\n"},
            "contexts": ["extra"] if "from=extra" in dockerfile else [],
            "ssh": "type=ssh" in dockerfile,
            "rebuilds": [self._edit(lines)],
        }

    def _context(self) -> dict[str, Any]:
        files = {
            "a.txt": f"a of {self._seed}",
            "b.txt": "b",
            "unused": "unused",
            "[id].js": "route",
            "with space": "spaced",
            "run.sh": {"text": "run", "mode": "755", "owner": "3:4"},
            "setuid": {"text": "setuid", "mode": self._pick("755", "6755")},
            "link": {"link": "a.txt"},
            "srclink": {"link": self._pick("src", "/src")},
            "empty": {"directory": "750"},
            "src/main.py": f"main of {self._seed}",
            "src/readme.md": "read me",
            "src/deep/notes.md": "notes",
            "src/deep/.hidden": {"text": "hidden", "mode": "600"},
            "src/alias": {"link": self._maybe(0.15, "/data/file", "missing") or "main.py"},
            "rootfs/data/sub/merged": "merged",
            "pack.tgz": {"tar": {"top": "top", "packed/file": f"packed for {self._seed}"}},
            "../extra/named": f"named for {self._seed}",
        }
        if self._chance(0.1):
            files["rootfs/linked/through"] = "onto a link"
        if self._chance(0.2):
            files["src/twin.py"] = {"hardlink": "src/main.py"}
        if self._chance(0.3):
            files[".dockerignore"] = self._pick(*IGNORED)
        return files

    def _edit(self, lines: list[str]) -> Case:
        if self._chance(0.55):
            first, second = self._random.sample(FILE_EDITS, 2)
            return {"files": first | second}
        if self._chance(0.5):
            position = self._random.randint(2, len(lines))
            added = self._pick(*METADATA, "# a comment", "COPY b.txt /inserted")
            return {"dockerfile": _text([*lines[:position], added, *lines[position:]])}
        return self._pick(
            {},
            {"args": {"A": "2"}},
            {"args": {"A": None, "GLOBAL": "edited"}},
            {"args": {"no_proxy": "b"}},
            {"labels": {"version": "edited"}},
            {"secrets": {"token": "edited"}},
            {"target": "stage0"},
            {"no_cache": True},
        )

    def _write_stage(self, name: str) -> list[str]:
        base = self._pick("base", "base", "base", "$BASE", "--platform=$BUILDPLATFORM base", "triggers")
        self._stage = _Stage(name, has_shell=True, paths=["/data", "/tmp", "/linked/"])
        steps = self._random.choices(
            (self._metadata, self._copy, self._add, self._run), (9, 5, 2, 2), k=self._random.randint(2, 5)
        )
        if self._finished and self._chance(0.35):
            parent = self._finished[-1]
            base, self._stage = parent.name, _Stage(name, parent.has_shell, list(parent.paths))
        else:
            if self._chance(0.1):
                base, self._stage = "scratch", _Stage(name, has_shell=False)
            if self._finished:
                steps.insert(self._random.randint(0, len(steps)), self._copy_from_stage)
        lines = [f"FROM {base} AS {name}", *(["ARG A"] if self._chance(0.4) else [])]
        # The last RUN shows whether any step before it missed the cache.
        lines += [step() for step in (*steps, self._run)]
        self._finished.append(self._stage)
        return lines

    def _metadata(self) -> str:
        return self._pick(*METADATA)

    def _copy_flags(self) -> str:
        link = self._maybe(0.15, "--link")
        # Names need the stage's /etc/passwd, which --link does not read.
        owners = [owner for owner in OWNERS if owner[0].isdigit() or (self._stage.has_shell and not link)]
        return _words(
            link,
            self._maybe(0.3, *(f"--chown={owner}" for owner in owners)),
            self._maybe(0.2, *(f"--chmod={mode}" for mode in MODES)),
        )

    def _exclusion(self) -> str:
        return self._maybe(0.2, *(f"--exclude={pattern}" for pattern in EXCLUSIONS))

    def _directory(self) -> str:
        directory = self._pick(*DIRECTORIES)
        if directory in ("/app/", "/new/deep/"):
            self._stage.paths.append(directory)
        return directory

    def _copy(self) -> str:
        if self._chance(0.45):
            operands = _words(self._exclusion(), self._pick(*TREE_SOURCES), self._directory())
        elif self._chance(0.45):
            target = self._maybe(0.5, "/renamed", "/data", "/data/file", "/linked", "/made/for/it", ".")
            operands = _words(self._pick(*FILE_SOURCES), target or self._directory())
        else:
            operands = self._pick(
                '["with space", "/with space/"]',
                "rootfs /",
                "src /fresh",
                "--parents src/main.py /parents/",
                "--parents src/*.py /data/",
                "--from=extra . /named/",
                "--from=base /data /from-image",
                "<<EOF /document\nvalue $A\nEOF",
                "<<-'one' <<two /documents/\n\tliteral $A\none\nsecond\ntwo",
            )
        return _words("COPY", self._copy_flags(), operands)

    def _copy_from_stage(self) -> str:
        origin = self._finished[-1]
        name = self._pick(origin.name, origin.name, len(self._finished) - 1)
        source = self._pick(*origin.paths, "/data/* /tmp" if origin.has_shell else "/")
        return _words(f"COPY --from={name}", self._copy_flags(), self._exclusion(), source, self._directory())

    def _add(self) -> str:
        server = f"http://127.0.0.1:{PORT}"
        sources = self._pick(
            "pack.tgz",
            "*.tgz a.txt",
            "--unpack=false pack.tgz",
            _words(self._exclusion(), "src"),
            f"{server}/note.txt",
            f"--checksum=sha256:{hashlib.sha256(DOWNLOAD.encode()).hexdigest()} {server}/note.txt",
            f"{server}/remote.tgz",
            f"--unpack=true {server}/remote.tgz",
        )
        return _words("ADD", self._copy_flags(), sources, self._directory())

    def _run(self) -> str:
        if not self._stage.has_shell:
            return self._copy()
        self._runs += 1
        flag, probe = self._run_flag() if self._chance(0.55) else ("", "true")
        commands = [
            f"echo ran'-'{self._seed}-{self._runs}",
            # BuildKit adds variables for its own tracing.
            f"(id; pwd; umask; env | grep -v -e ^OTEL_ -e ^TRACE | sort; {probe}) > /tmp/seen{self._runs}",
            *self._random.sample(COMMANDS, self._pick(0, 1, 2, 3)),
            "false" if self._chance(0.005) else "true",
        ]
        line, script = "; ".join(commands), _text(commands)
        other_forms = (
            json.dumps(["sh", "-c", line]),
            f"<<EOF\n{script}EOF",
            f"<<EOF\n#!/bin/sh\n{script}EOF",
            f"sh <<'EOF'\n{script}EOF",
        )
        return _words("RUN", flag, self._maybe(0.3, *other_forms) or line)

    def _run_flag(self) -> tuple[str, str]:
        """Return a flag of RUN, and the commands that show its effect."""
        target = self._pick("/mnt", "/mnt", "/opt/deep/mnt", "mnt", "/linked/mnt")
        show = f"find {target} | sort | xargs stat -c '%n %a %u:%g'; cat {target}"
        write = f"{show}; touch {target}/written{self._runs}; echo $?"
        # Stages run in any order, and seeds share a store, so each has its own cache.
        cache = f"--mount=type=cache,id={self._seed}-{self._stage.name},target={target}"
        if self._finished and self._chance(0.3):
            origin = self._pick(*self._finished)
            mount = self._pick(f"--mount=target={target}", f"--mount=target={target},rw", cache)
            return f"{mount},from={origin.name},source={self._pick(*origin.paths or ['/'])}", write
        setcap = "/tools/ld* --library-path /tools /tools/setcap"
        return self._pick(
            (f"--mount=type=bind,source=src,target={target}", write),
            (f"--mount=type=bind,src=a.txt,dst={target},ro", show),
            (f"--mount=type=bind,target={target},rw", write),
            (f"--mount=from=extra,target={target}", show),
            ("--mount=from=tools,target=/tools", f"touch /data/server; {setcap} cap_chown+ep /data/server"),
            (cache, write),
            (f"{cache},sharing={self._pick('shared', 'locked', 'private')}", write),
            # dockerd applies its own umask to this mode, unlike buildkitd and pyswarm.
            (f"{cache},uid=1000,gid=1001,mode=0750", write),
            (f"--mount=type=tmpfs,target={target}", write),
            (f"--mount=type=tmpfs,target={target},size=1m", f"stat -f -c %b {target}"),
            ("--mount=type=secret,id=token,required", "stat -c %a /run/secrets/*; cat /run/secrets/token"),
            (f"--mount=type=secret,id=token,target={target},uid=1000,gid=5,mode=0440", show),
            ("--mount=type=secret,id=token,env=TOKEN", "ls /run/secrets"),
            ("--mount=type=secret,id=absent", "ls /run/secrets"),
            ("--mount=type=ssh", "stat -c '%F %a %u' $SSH_AUTH_SOCK"),
            (f"--network={self._pick('none', 'host', 'default')}", f"netstat -ltn | grep -c :{PORT}"),
        )


def _words(*words: str) -> str:
    return " ".join(word for word in words if word)


def _text(lines: list[str]) -> str:
    return "\n".join(lines) + "\n"
