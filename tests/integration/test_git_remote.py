"""The managers' git client against Debian's sshd and a server of static files, both on loopback."""

import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from manager.releases.git import remote
from pyswarm.errors import Invalid
from pyswarm.objects import GitSettings
from pyswarm.transport import node_proxy
from tests.e2e.backup_servers import HOST, _running
from tests.git_server import Repository, serving
from tests.lane import free_port


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    found = Repository(tmp_path / "shop")
    found.push("First", {"compose.yml": "services: {}\n"})
    return found


@pytest.fixture
def ssh_url(tmp_path: Path, repository: Repository) -> Iterator[str]:
    port = free_port(HOST)
    for name in ("host", "user", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)
    (tmp_path / "sshd_config").write_text(
        f"ListenAddress {HOST}:{port}\nHostKey {tmp_path}/host\nAuthorizedKeysFile {tmp_path}/user.pub\n"
        "PasswordAuthentication no\nStrictModes no\nPidFile none\n"
    )
    Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
    with _running(
        ["/usr/sbin/sshd", "-D", "-e", "-f", f"{tmp_path}/sshd_config"], port, tmp_path / "sshd.log"
    ):
        yield f"ssh://root@{HOST}:{port}{repository.directory}"


async def checked_out(repository: remote.Remote, directory: Path) -> tuple[str, str]:
    commit, subject = await repository.fetch(await repository.head(), directory / "git")
    await repository.check_out(commit, directory / "git", directory / "files")
    return subject, (directory / "files" / "compose.yml").read_text()


@pytest.mark.root
async def test_a_deploy_key_and_the_servers_first_host_key(tmp_path: Path, ssh_url: str) -> None:
    settings, private = GitSettings(url=ssh_url, secret="key"), tmp_path / "private"
    key = (tmp_path / "user").read_bytes().replace(b"\n", b"\r\n").strip()
    with remote.opened(settings, key, "", private) as repository:
        assert await checked_out(repository, tmp_path) == ("First", "services: {}\n")
        known = repository.host_keys
    assert (tmp_path / "host.pub").read_text().split()[1] in known
    assert not list(private.iterdir())

    other = f"{known.split()[0]} {(tmp_path / 'other.pub').read_text()}"
    for secret, remembered, problem in (
        (key, other, r"host key SHA256:\S+ is not the known one.*`pyswarm stack git disconnect shop`"),
        (key + b"\n" + other.encode(), known, "is not the known one.*`pyswarm secret create key FILE`"),
        ((tmp_path / "other").read_bytes(), known, "Permission denied"),
    ):
        with remote.opened(settings, secret, remembered, private, "shop") as repository:
            with pytest.raises(remote.GitFailed, match=problem):
                await repository.head()


@pytest.mark.parametrize("kind", ["-t ed25519", "-t ecdsa -m PEM", "-t ecdsa -m PKCS8"])
def test_a_deploy_key_with_a_passphrase_is_refused(tmp_path: Path, kind: str) -> None:
    key, settings = tmp_path / "key", GitSettings(url=f"ssh://{HOST}/shop", secret="key")
    subprocess.run(["ssh-keygen", "-q", *kind.split(), "-N", "sesame", "-f", key], check=True)
    with (
        pytest.raises(Invalid, match="has a passphrase"),
        remote.opened(settings, key.read_bytes(), "", tmp_path),
    ):
        pass
    subprocess.run(["ssh-keygen", "-q", "-p", "-P", "sesame", "-N", "", "-f", key], check=True)
    with remote.opened(settings, key.read_bytes(), "", tmp_path) as repository:
        assert "core.sshCommand" in repository.login


@pytest.fixture
def self_signed(tmp_path: Path) -> tuple[ssl.SSLContext, bytes]:
    """A server's TLS context and its certificate."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=git -keyout key -out ca"
    subprocess.run([*request.split(), "-addext", "subjectAltName=IP:127.0.0.1"], cwd=tmp_path, check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "ca", tmp_path / "key")
    return tls, (tmp_path / "ca").read_bytes()


async def test_the_secret_can_hold_a_private_ca(tmp_path: Path, self_signed) -> None:
    tls, ca = self_signed
    with serving(tmp_path / "shop", tls=tls) as server:
        commit = server.push("First")

        async def head(secret: bytes) -> str:
            settings = GitSettings(url=server.url, secret="login" if secret else "")
            with remote.opened(settings, secret, "", tmp_path / "private") as repository:
                return (await repository.head()).commit

        with pytest.raises(remote.GitFailed, match=r"pass its PEM certificate with --git-secret$"):
            await head(b"")
        assert await head(ca) == commit
        server.login = "ann:token"
        with pytest.raises(remote.GitFailed, match=r"add its PEM certificate to secret login$"):
            await head(b"ann:token")
        assert await head(b"ann:token\n" + ca) == commit


async def test_a_server_of_static_files(tmp_path: Path, repository: Repository) -> None:
    port = free_port(HOST)
    repository.git("update-server-info")
    command = [sys.executable, "-m", "http.server", "-b", HOST, "-d", str(repository.directory), str(port)]
    with _running(command, port, tmp_path / "http.log"):
        with remote.opened(
            GitSettings(url=f"http://{HOST}:{port}/.git"), b"", "", tmp_path / "private"
        ) as found:
            assert await checked_out(found, tmp_path) == ("First", "services: {}\n")


@pytest.mark.parametrize(
    ("token", "user"), [("ATATT-personal", "x-bitbucket-api-token-auth"), ("ATCTT-shop", "x-token-auth")]
)
async def test_bitbucket_tokens_through_the_nodes_proxy(
    tmp_path: Path, monkeypatch, token: str, user: str
) -> None:
    """The loopback server is the proxy, and answers in Bitbucket's place."""
    monkeypatch.setattr(node_proxy, "_current", node_proxy.current())
    settings = GitSettings(url="http://bitbucket.org/shop", secret="login")
    with serving(tmp_path / "shop") as server:
        commit, server.login = server.push("First"), f"{user}:{token}"
        node_proxy.configure(server.url.removesuffix("/shop"), ())
        assert node_proxy.current().environment()["http_proxy"].startswith("http://127.0.0.1:")
        with remote.opened(settings, token.encode(), "", tmp_path / "private") as repository:
            assert (await repository.head()).commit == commit
        with remote.opened(settings, b"wrong", "", tmp_path / "private") as repository:
            with pytest.raises(remote.GitFailed, match="write it as USER:TOKEN"):
                await repository.head()
