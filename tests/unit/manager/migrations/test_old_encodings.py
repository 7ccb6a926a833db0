"""The migrations of stored text to UTF-8."""

import pytest

from pyswarm.api import GitInputs, SourceFile
from pyswarm.objects import Cluster, GitSettings, GitSource, Secret, Service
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
