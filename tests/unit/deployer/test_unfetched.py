"""A deploy fails if it would send a Git LFS pointer or an empty submodule, and only then."""

import pytest

from deployer.deployment import Deployment
from deployer.loading import load
from pyswarm.client import Client
from pyswarm.errors import Invalid
from tests.git_server import POINTER
from tests.unit.stack_releases import running, service, write

FILES = {
    ".gitmodules": '[submodule "theme"]\n\tpath = lib/theme\n[submodule "full"]\n\tpath = full\n',
    "full/file": "fetched",
    "site/.gitattributes": "*.png filter=lfs\n",
    "site/img/logo.png": POINTER,
    "site/img/fetched.png": "image",
    "src/not-in-lfs.txt": POINTER,
}
LOGO, THEME = r"pointer in place of site/img/logo\.png: run", "empty submodule lib/theme: run"
STAGES = "COPY site /\nFROM scratch AS plain\nFROM scratch\nCOPY --from=first / /"


@pytest.fixture(scope="module")
def swarm(tmp_path_factory):
    with running(tmp_path_factory.mktemp("run")) as manager:
        yield manager


@pytest.fixture
def check(swarm, tmp_path):
    async def prepare(refusal, settings, files=(), **top):
        (tmp_path / "lib/theme").mkdir(parents=True)
        for name, text in {**FILES, **dict(files)}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        write(tmp_path, {"web": service(**settings)}, **top)
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            if refusal is None:
                assert (
                    await Deployment.prepare(client, load(tmp_path, project_name="shop"))
                ).request.services
            else:
                with pytest.raises(Invalid, match=refusal):
                    await Deployment.prepare(client, load(tmp_path, project_name="shop"))

    return prepare


@pytest.mark.parametrize(
    ("mount", "refusal"),
    [
        ("./site:/m:ro", LOGO),
        ("./site/img/logo.png:/m:ro", LOGO),
        ("./lib:/m:ro", THEME),
        ("./lib/theme:/m", THEME),
        ("./lib/theme/static:/m:ro", THEME),
        ("./site/img/fetched.png:/m:ro", None),
        ("./src:/m:ro", None),
        ("./full:/m:ro", None),
        ("./data:/m", None),
    ],
)
async def test_mounts(check, mount, refusal):
    await check(refusal, {"volumes": [mount]})


@pytest.mark.parametrize(
    ("steps", "ignored", "settings", "refusal"),
    [
        ("COPY . /", "lib", {}, LOGO),
        ("COPY . /", "**/*.png", {}, THEME),
        ("COPY . /", "site\nlib/theme/*", {}, None),
        ("COPY src full site/img/fetched.png /", "", {}, None),
        ('ADD ["./site/*/l*.png", "/"]', "", {}, LOGO),
        ("COPY lib/theme/*.css /", "", {}, THEME),
        ("ARG DIR\nCOPY site/$DIR /", "", {}, LOGO),
        ("RUN --mount=source=site,target=/m true", "", {}, LOGO),
        ("RUN --mount=type=cache,target=/m true\nCOPY --from=nginx site /", "", {}, None),
        (STAGES, "", {}, LOGO),
        (STAGES, "", {"target": "plain"}, None),
        ("COPY --from=more img /", "", {"additional_contexts": {"more": "./site"}}, LOGO),
        ("", "", {"context": "./lib/theme"}, THEME),
    ],
)
async def test_builds(check, steps, ignored, settings, refusal):
    files = {"Dockerfile": f"FROM scratch AS first\n{steps}\n", ".dockerignore": ignored}
    await check(refusal, {"image": "app", "build": {"context": ".", **settings}}, files)


@pytest.mark.parametrize("key", ["configs", "secrets", "env_file", None])
async def test_files_that_the_loader_reads(check, key):
    declared = {"logo": {"file": "site/img/logo.png"}}
    settings = {key: ["site/img/logo.png" if key == "env_file" else "logo"]} if key else {}
    await check(key and "logo.png is only a Git LFS pointer", settings, configs=declared, secrets=declared)
