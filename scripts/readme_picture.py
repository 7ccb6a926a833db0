"""Deploys the README's example to a one-node lab, and draws the terminal's screen as docs/deploy.svg.

Needs root, tmux and a static BusyBox. Arguments are passed to `pyswarm lab up`, for example `--subnet`.
"""

import io
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from rich.console import Console
from rich.terminal_theme import MONOKAI
from rich.text import Text

ROOT = Path(__file__).parents[1]
PICTURE = ROOT / "docs/deploy.svg"
PYSWARM = Path(sys.executable).with_name("pyswarm")
LAB = os.environ.get("LAB", "readme")
COLUMNS = 80
COMMANDS = ("pyswarm stack deploy compose.yml", "pyswarm status")
DOCKERFILE = """\
FROM scratch
COPY busybox /
EXPOSE 80
CMD ["/busybox", "httpd", "-f", "-h", "/www"]
"""


def write_project(directory: Path) -> None:
    """Write the README's Compose file, and the files that it refers to."""
    example = re.search(r"```yaml\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    assert example is not None, "the README has no Compose file"
    (directory / "site").mkdir(parents=True)
    (directory / "site/index.html").write_text("<h1>My blog</h1>\n")
    (directory / "compose.yml").write_text(example[1])
    (directory / "Dockerfile").write_text(DOCKERFILE)
    shutil.copy("/bin/busybox", directory)


def record(project: Path) -> str:
    """Run the commands in a terminal on the lab's manager, and return its final screen with ANSI colors."""
    succeeded = project.with_name("succeeded")
    session = " && echo && ".join(f"printf '\\033[1m$ %s\\033[0m\\n' '{line}' && {line}" for line in COMMANDS)
    shell = f'"{PYSWARM}" lab exec --lab {LAB} m1 sh -c "$SESSION" && touch "{succeeded}"; tmux wait-for -S done; cat'
    environment = {**os.environ, "SESSION": session, "PATH": f"{PYSWARM.parent}:{os.environ['PATH']}"}

    def tmux(*arguments: str) -> str:
        command = ["tmux", "-u", "-f", os.devnull, "-S", project.with_name("tmux"), *arguments]
        return subprocess.check_output(command, cwd=project, env=environment, text=True, timeout=300)

    tmux("new-session", "-d", "-x", str(COLUMNS), "-y", "50", shell)
    try:
        tmux("wait-for", "done")
        screen = tmux("capture-pane", "-p", "-e", "-S", "-").rstrip()
    finally:
        tmux("kill-server")
    if not succeeded.exists():
        sys.exit(f"a command failed:\n{screen}")
    return screen


def draw(screen: str) -> str:
    console = Console(record=True, width=COLUMNS, file=io.StringIO())
    console.print(Text.from_ansi(screen), soft_wrap=True, end="\n\n")  # Rich clips the last line
    svg = console.export_svg(title="blog", theme=MONOKAI, unique_id="deploy")
    return re.sub(r"\s*@font-face \{.*?\}", "", svg, flags=re.DOTALL)  # an SVG in <img> cannot download fonts


def main() -> None:
    if shutil.which("tmux") is None:
        sys.exit("tmux is missing: apt-get install tmux")
    subprocess.run([PYSWARM, "lab", "up", "--lab", LAB, "--workers", "0", *sys.argv[1:]], check=True)
    try:
        with tempfile.TemporaryDirectory() as scratch:
            write_project(project := Path(scratch, "blog"))
            screen = record(project)
    finally:
        subprocess.run([PYSWARM, "lab", "down", "--lab", LAB], check=True)
    PICTURE.write_text(draw(screen))
    print(screen)


if __name__ == "__main__":
    main()
