"""Fuzzes the parsers of targets.py with atheris, one after the other.

A run goes on after a failure. It keeps the shortest input for each exception and place in build/fuzz/TARGET/failures,
and the inputs that reached new code in build/fuzz/TARGET/corpus, where the next run starts."""

import argparse
import random
import re
import resource
import shutil
import signal
import subprocess
import sys
import traceback
from pathlib import Path

import atheris

ROOT = Path(__file__).parents[2]
OUTPUT = ROOT / "build/fuzz"
MAX_INPUT = 16 * 1024
MAX_MEMORY = 1 << 30
MAX_CPU_SECONDS = 10
"""For one input. Instrumented code is about ten times slower."""
INSTRUMENTED = ["compose", "node_agent", "pyswarm"]
AWKWARD = (
    *(
        "",
        "0",
        "-1",
        "1e999",
        ".nan",
        ".inf",
        "9" * 30,
        "9" * 5000,
        "\\x",
        "\\ud800",
        "²",
        "٣",
        "İ",
        "null",
        "true",
    ),
    *(
        "[]",
        "{}",
        "[[]]",
        "[null]",
        "{a: {}}",
        '""',
        '"\\0"',
        '"\\n"',
        "!reset",
        "!override",
        "${A}",
        "~",
        "..",
    ),
)


class TooSlow(BaseException):
    """No parser catches this."""


def stop_input(*_):
    raise TooSlow


def mutate(data, max_size, seed):
    """Add two mutations to libFuzzer's: a repeated slice finds recursion and slow loops, and a replaced word keeps the
    syntax around it valid."""
    chance = random.Random(seed)
    choice = chance.random()
    if data and choice < 0.005:
        start = chance.randrange(len(data))
        piece = data[start : start + chance.randint(1, 24)]
        return (data[:start] + piece * chance.choice((4, 40, 1200)) + data[start:])[:max_size]
    if choice < 0.4 and (words := list(re.finditer(rb"[\w./-]+", data))):
        word = chance.choice(words)
        other = chance.choice(AWKWARD).encode() if choice < 0.3 else chance.choice(words)[0]
        return (data[: word.start()] + other + data[word.end() :])[:max_size]
    return atheris.Mutate(data, max_size)


def record(error, data, failures):
    places = [
        place for place in traceback.extract_tb(error.__traceback__) if "/tests/fuzz/" not in place.filename
    ]
    ours = [
        place for place in places if place.filename.startswith(str(ROOT)) and ".venv" not in place.filename
    ]
    name = "-".join(
        (type(error).__name__, *(f"{Path(place.filename).stem}-{place.name}" for place in ours[-1:]))
    )
    path = failures / name
    if not path.exists() or len(data) < path.stat().st_size:
        path.write_bytes(data)
        (failures / f"{name}.txt").write_text(
            "".join(traceback.format_exception(error, limit=-12)), errors="replace"
        )


def fuzz(name, seconds):
    """Fuzz a target in this process, which libFuzzer ends."""
    with atheris.instrument_imports(include=INSTRUMENTED):
        from tests.fuzz.targets import TARGETS
    target, corpus = TARGETS[name], OUTPUT / name / "corpus"
    for number, seed in enumerate(target.seeds()):
        (corpus / f"seed-{number}").write_bytes(seed)

    def run(data):
        try:
            signal.setitimer(signal.ITIMER_VIRTUAL, MAX_CPU_SECONDS)
            target.run(data)
        except (Exception, TooSlow) as error:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)
            record(error, data, OUTPUT / name / "failures")

    signal.signal(signal.SIGVTALRM, stop_input)
    resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY, MAX_MEMORY))
    flags = [
        f"-max_total_time={seconds}",
        f"-max_len={MAX_INPUT}",
        f"-artifact_prefix={OUTPUT / name}/failures/",
    ]
    atheris.Setup([name, str(corpus), *flags, "-entropic_scale_per_exec_time=1"], run, custom_mutator=mutate)
    atheris.Fuzz()


def supervise(name, seconds):
    """Fuzz a target in a child process, print the outcome, and return whether it passed."""
    directory = OUTPUT / name
    shutil.rmtree(directory / "failures", ignore_errors=True)
    for part in ("corpus", "failures"):
        (directory / part).mkdir(parents=True, exist_ok=True)
    with (directory / "log").open("w") as log:
        command = [sys.executable, "-m", "tests.fuzz", "--child", f"--seconds={seconds}", name]
        status = subprocess.run(command, stdout=log, stderr=log, check=False).returncode
    done = re.findall(r"Done \d+ runs.*", (directory / "log").read_text(errors="replace"))
    failures = sorted(path for path in (directory / "failures").iterdir() if path.suffix != ".txt")
    print(
        f"{name}: {done[0] if done else f'ended early: see {directory}/log'}",
        *failures,
        sep="\n  ",
        flush=True,
    )
    return status == 0 and not failures


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    parser.add_argument("targets", nargs="*", help="default: all")
    parser.add_argument("--seconds", type=int, default=180, help="for each target")
    parser.add_argument("--child", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.child:
        fuzz(options.targets[0], options.seconds)
    from tests.fuzz.targets import TARGETS

    if unknown := set(options.targets) - set(TARGETS):
        parser.error(f"no such target: {', '.join(sorted(unknown))}. Use one of: {', '.join(TARGETS)}")
    passed = [supervise(name, options.seconds) for name in options.targets or TARGETS]
    sys.exit(not all(passed))


if __name__ == "__main__":
    main()
