"""An app that has only its code is deployed with the files that `compose init` writes."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import fetch
from tests.lane import free_port
from tests.starter_projects import create, package

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.needs("node", "npm")]

NODE_IMAGE = """\
COPY root /
RUN echo 'node:x:1000:1000::/tmp:/bin/sh' > /etc/passwd && echo 'node:x:1000:' > /etc/group \\
    && ln -s /bin/env /usr/bin/env && ln -s /npm/bin/npm-cli.js /usr/bin/npm
ENV NPM_CONFIG_OFFLINE=true NPM_CONFIG_UPDATE_NOTIFIER=false HOME=/tmp
"""
DATABASE = """\
const { DatabaseSync } = require('node:sqlite')
module.exports = new DatabaseSync(process.env.DATABASE_URL)
"""
SERVER = """\
const fs = require('fs'), path = require('path'), db = require('./db'), uploads = path.join(__dirname, 'uploads')
require('http').createServer((request, response) => {
  if (request.url == '/add') {
    db.exec("INSERT INTO notes VALUES ('milk')")
    fs.writeFileSync(uploads + '/photo', '')
  }
  response.end(JSON.stringify({
    version: %d,
    user: process.getuid(),
    notes: db.prepare('SELECT * FROM notes').all(),
    uploads: fs.readdirSync(uploads),
    private: ['.env', 'local.db'].filter(fs.existsSync),
  }))
}).listen(%d)
"""


def node_context(directory: Path) -> Path:
    """A stand-in for the official image, with this machine's Node.js and npm."""
    context = busybox_context(directory, NODE_IMAGE)
    node, root = shutil.which("node"), context / "root"
    libraries = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", node], text=True))
    for source, target in ((node, "/usr/bin/node"), *zip(libraries, libraries, strict=True)):
        (root / target[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / target[1:])
    shutil.copytree(Path(shutil.which("npm")).resolve().parents[1], root / "npm")
    return context


def test_an_app_answers_and_keeps_its_data_over_a_second_deploy(shared, tmp_path):
    shared.cli("image", "build", "-q", "-t", "node:26", "-t", "node:26-slim", str(node_context(tmp_path)))
    port = free_port()
    files = {
        "package.json": package(scripts={"start": "node server.js"}),
        "Procfile": "web: npm start\nrelease: node migrate.js\n",
        "db.js": DATABASE,
        "migrate.js": "require('./db').exec('CREATE TABLE IF NOT EXISTS notes (text)')",
        "server.js": SERVER % (1, port),
        ".env": "DATABASE_URL=local.db\n",
        "local.db": "",
    }
    app = create(tmp_path / "notes", files)

    def visit(path):
        return json.loads(until(lambda: fetch(f"127.0.0.1:{port}", path=path), "the app answers"))

    assert json.loads(shared.cli("compose", "init", "--format", "json", cwd=app))["edits"] == []
    try:
        shared.cli("stack", "deploy", "compose.yml", cwd=app)
        visit("/add")
        (app / "server.js").write_text(SERVER % (2, port))
        shared.cli("deploy", cwd=app)
        assert visit("/") == {
            "version": 2,
            "user": 1000,
            "notes": [{"text": "milk"}],
            "uploads": ["photo"],
            "private": [],
        }
    finally:
        shared.cli("stack", "rm", "--volumes", "notes", ok=False)
