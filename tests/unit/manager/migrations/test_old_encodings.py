"""The migrations of stored text to UTF-8."""

from types import SimpleNamespace

import pytest

from compose.recorded_values import values_in
from manager.core.sealed import pack, unpack
from pyswarm.api import GitInputs, RevisionContent, SourceFile, StackSources
from pyswarm.objects import Cluster, GitSettings, GitSource, Secret, Service, StackRevision
from pyswarm.specs import (
    ClusterSpec,
    ContainerSpec,
    DnsSettings,
    FileReference,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
)
from pyswarm.transport.wire import from_bytes, to_bytes
from tests.unit.manager.migrations.stores import migrated


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
async def test_only_credentials_that_no_container_gets_are_converted(encoding):
    names, data = ("git", "dns", "mounted", "other"), "\ufefftoken\r\n".encode(encoding)
    container = ContainerSpec(
        image="app", secrets=(FileReference(source_id="mounted", source_name="mounted"),)
    )
    stored = await migrated(
        Cluster(id="cluster", spec=ClusterSpec(dns=DnsSettings(secret="dns"))),
        GitSource(id="shop", settings=GitSettings(secret="git")),
        GitSource(id="blog", settings=GitSettings(secret="mounted")),
        Service(id="app", spec=ServiceSpec(name="app", task=TaskSpec(container=container))),
        *(Secret(id=name, spec=SecretSpec(name=name, data=data)) for name in names),
    )
    assert [stored[name].spec.data for name in names] == [b"token\r\n", b"token\r\n", data, data]


async def test_a_git_connections_env_file_with_a_latin1_comment_stays_usable():
    inputs = GitInputs(variables={"A": "1"}, env_files=(SourceFile(name=".env", data=b"# caf\xe9\nA=1\n"),))
    stored = await migrated(GitSource(id="shop", inputs=to_bytes(inputs)))
    converted = from_bytes(GitInputs, stored["shop"].inputs)
    assert converted.env_files[0].data.decode() == "# caf\ufffd\nA=1\n"
    assert converted.variables == {"A": "1"}


@pytest.mark.parametrize("dotenv", [b"A=1 # caf\xe9\n", "A=1\r\n".encode("utf-16")])
async def test_the_env_files_of_a_deployed_stack_stay_readable(dotenv):
    cipher = SimpleNamespace(seal=bytes, unseal=bytes)
    others = (
        SourceFile(name="compose.yml", data="services: {}".encode("utf-16")),
        SourceFile(name="key.der", data=b"0\x82\x04#\xff"),
    )
    files = (SourceFile(name=".env", data=dotenv), *others)
    content = RevisionContent(sources=StackSources(compose_files=("compose.yml",), files=files))
    revision = StackRevision(
        id="r", stack="shop", number=1, applied_at=1, has_sources=True, content=pack(cipher, content)
    )
    sources = unpack(cipher, (await migrated(revision))["r"].content).sources
    assert (values_in(sources), sources.files[1:]) == ({"A": "1"}, others)
