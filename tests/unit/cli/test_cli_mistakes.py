"""Typical command line mistakes: each error names the cause and a fix."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.app import App
from pyswarm.contexts import context_store
from pyswarm.errors import Unavailable
from tests.unit.cli_manager import CliManager
from tests.unit.docker_engine import world

FILES = {
    "tabs.yml": "services:\n\tweb:\n\t\timage: nginx\n",
    "typo.yml": "services:\n  web:\n    imgae: nginx\n",
    "ports.yml": "services:\n  web:\n    image: nginx\n    ports: ['80:80:80']\n",
    "constraint.yml": "services:\n  web:\n    image: a\n    deploy: {placement: {constraints: ['node.role = a']}}\n",
    "network.yml": "services:\n  web:\n    image: a\n    networks: [front]\n",
    "memory.yml": "services:\n  web:\n    image: a\n    mem_limit: lots\n",
}
MISTAKES = [
    ("up", "No such command 'up'", "'stack deploy'"),
    ("down", "No such command 'down'", "'stack rm'"),
    ("services", "No such command 'services'", "'service ls'"),
    ("docker service ls", "No such command 'docker'", "'service ls'"),
    ("stack deploy shop", "no Compose file", "specify one"),
    ("stack deploy -c missing.yml shop", "missing.yml", "no such file"),
    ("stack deploy -c tabs.yml shop", "tabs.yml:2:1: tabs", "use spaces"),
    ("stack deploy -c typo.yml shop", "typo.yml:3:5", 'did you mean "image"?'),
    ("stack deploy -c ports.yml shop", "an extra port number", "[ADDRESS:]PUBLISHED:TARGET"),
    ("stack deploy -c constraint.yml shop", "has no operator", "key==value"),
    ("stack deploy -c network.yml shop", 'network "front" is not defined', "top-level"),
    ("stack deploy -c memory.yml shop", '"lots" is not a size', "k, m or g"),
    ("service ps wbe", "No such service: wbe", "did you mean web?"),
    ("service scale web", "invalid scale specifier 'web'", "SERVICE=REPLICAS"),
    ("service create --replica 3 nginx", "No such option '--replica'", "'--replicas'"),
    ("service create --mount type=bnd,dst=/b nginx", "invalid mount type 'bnd'", "bind, volume"),
    ("service create --limit-memory lots nginx", "invalid size 'lots'", "512m"),
    ("service ls --filter foo=bar", "invalid filter 'foo'", "one of id, label, name"),
    ("service ls --format {{.Nme}}", "can't evaluate field Nme", ".Name"),
    ("service rollback web", "no previous version", "roll back to"),
    ("node update --availability drained alpha", "'drained' is not one of", "'drain'"),
    ("secret create password", "standard input is empty", "specify a file"),
    ("restart web", "a container is managed by its service", "pyswarm service update --force"),
    ("node drain alpha", "No such command 'drain'", "'update --availability drain'"),
    ("service restart web", "No such command 'restart'", "'update --force'"),
    ("why wbe", "No such service", "did you mean web?"),
    ("stack deploy typo.yml shop", "name the stack with -p", "-p shop typo.yml"),
    ("stack deploy -f typo.yml shop", "has no option -f", "use -c typo.yml"),
    ("logs --since soon web", "'soon' is not a time", "2027-01-05T14:32:07Z"),
    ("context use office", "context not found", "pyswarm context ls"),
]


@pytest.fixture(scope="module")
def pyswarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CliManager]:
    with CliManager(tmp_path_factory.mktemp("run"), objects=world(1_000_000.0)) as manager:
        yield manager


@pytest.mark.parametrize(("line", "cause", "way"), MISTAKES, ids=[line for line, _, _ in MISTAKES])
def test_the_error_names_the_cause_and_a_fix(
    pyswarm: CliManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, cause: str, way: str
) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    result = pyswarm(*line.split(), code=None)
    assert result.exit_code in (1, 2, 6)
    assert cause in result.stderr
    assert way in result.stderr
    assert "Traceback" not in result.stderr


def test_without_a_local_manager_a_stored_context_is_suggested(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path / "config"))
    monkeypatch.delenv("PYSWARM_CONTEXT", raising=False)
    app = App(state_dir=tmp_path, run_dir=tmp_path)
    with pytest.raises(Unavailable, match="pyswarm init"):
        app.run(lambda client: client.info())
    context_store.create(
        context_store.Stored(context_store.Context("office", "tcp://office:2378"), b"", b"", b"")
    )
    with pytest.raises(Unavailable, match="pyswarm context use office"):
        app.run(lambda client: client.info())
