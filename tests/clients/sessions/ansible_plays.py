"""An Ansible session: the playbook in this directory is run, run again, run in check mode, and undone.

Needs DOCKER_HOST, a free PORT, the image `busybox` in the engine, and an empty working directory. Prints which tasks
changed something, which failed, and why.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import docker

PLAYBOOK = Path(__file__).with_name("ansible.yml")


def play(what: str, tags: str, *more: str) -> None:
    node = docker.from_env().nodes.list()[0].attrs["Description"]["Hostname"]
    variables = {
        "docker_host": os.environ["DOCKER_HOST"],
        "port": os.environ["PORT"],
        "folder": str(Path.cwd()),
        "node": node,
        "ansible_python_interpreter": sys.executable,
    }
    command = [
        sys.executable,
        "-m",
        "ansible",
        "playbook",
        "-i",
        "localhost,",
        "-c",
        "local",
        "--diff",
        "--tags",
        tags,
    ]
    done = subprocess.run(
        [*command, "--extra-vars", json.dumps(variables), *more, PLAYBOOK],
        capture_output=True,
        text=True,
        env={
            **os.environ,
            "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_HOME": str(Path.cwd() / "home"),
            "ANSIBLE_REMOTE_TEMP": str(Path.cwd() / "home" / "tmp"),
            "ANSIBLE_PIPELINING": "1",
            "COLUMNS": "1000",
        },
    )
    changed, failed = [], []
    for name, task_output in re.findall(
        r"^TASK \[(.*?)\] \**\n(.*?)(?=^TASK|^PLAY RECAP|\Z)", done.stdout, re.M | re.S
    ):
        if re.search(r"^changed:", task_output, re.M):
            changed.append(name)
            if what != "first" and tags != "look":
                print(task_output)
        if re.search(r"^(fatal|failed):", task_output, re.M):
            failed.append(f"{name}: {task_output.strip()[:1500]}")
    print(f"{tags}, {what}: {done.returncode}, changed: {', '.join(changed) or 'nothing'}")
    for each in failed or ([done.stderr[-2000:]] if done.returncode else []):
        print(f"  failed: {each}")


if __name__ == "__main__" and sys.argv[1:] == ["short"]:
    play("first", "short")
    play("again", "short")
elif __name__ == "__main__":
    play("first", "have")
    play("again", "have")
    play("looking", "look")
    print(Path("seen").read_text() if Path("seen").exists() else "nothing seen")
    play("first", "away")
    play("again", "away")
