"""Which builds the operator of a stack may run, and what a node takes from their sandbox."""

import hashlib
import json
import tarfile
from pathlib import Path
from typing import Any

import pytest

from manager.auth import command_permissions
from manager.auth.rbac import Access
from manager.core.state import State
from node_agent.images.transfer import archive
from node_agent.sandbox.result import copy_image
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, read
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import Grant, Service
from pyswarm.plumbing.clock import SeededIds
from tests.archives import tar_of
from tests.unit.manager.auth.rbac_cluster import service

CI = Access(name="ci", user_id="u1", grants=(Grant(role="operator", stack="shop"),))
SERVICES = (
    service("shop", "web", image="shop-web:latest"),
    service("shop", "agent", image="shop-agent:1", privileged=True),
    service("blog", "web", image="localhost/shop-base:2"),
    service("shop-admin", "db", image="postgres"),
)
STATE = State(SeededIds())
STATE.load([Service(id=spec.name, spec=spec) for spec in SERVICES], 1)
VIEW = STATE.view


def judged(access: Access, **fields: Any) -> NodeCommand:
    return command_permissions.authorize(access, VIEW, BuildImage(context="-", **fields).command())


def test_an_operators_build_goes_to_their_sandbox_and_an_administrators_does_not() -> None:
    tags = ("shop-web", "shop_worker:2")
    command = judged(CI, tags=tags, network="none")
    assert command.verb == BuildInSandbox.verb
    assert read(BuildInSandbox, command.args) == BuildInSandbox(
        context="-",
        tags=tags,
        network="none",
        owner="u1",
        own_stacks=("shop",),
        nested_stacks=("shop-admin",),
    )
    assert judged(Access(name="root"), tags=("nginx",)).verb == BuildImage.verb


@pytest.mark.parametrize(
    "tag",
    ["nginx", "shopping", "example.com/shop-web", "shop-web/x", "shop-admin-web", "shop-agent", "shop-base"],
)
def test_an_image_name_that_is_not_the_stacks_own_is_refused(tag: str) -> None:
    with pytest.raises(PermissionDenied, match=f"ci may not build {tag}: "):
        judged(CI, tags=("shop-web", tag))


@pytest.mark.parametrize(
    "fields",
    [
        {"privileged": True},
        {"ssh": ("default",)},
        {"network": "host"},
        {"network": "container:t1"},
        {"limits": {"memory": "1"}},
    ],
)
def test_options_that_need_the_node_are_refused(fields: dict[str, Any]) -> None:
    with pytest.raises(PermissionDenied, match=f"may not build with {next(iter(fields))}"):
        judged(CI, **fields)


@pytest.mark.parametrize("grant", [Grant(role="viewer", stack="shop"), Grant(role="operator")])
def test_a_build_needs_the_operator_role_for_a_named_stack(grant: Grant) -> None:
    with pytest.raises(PermissionDenied, match="may not build images"):
        judged(Access(name="bob", user_id="u2", grants=(grant,)), tags=("shop-web",))


def test_a_user_cannot_choose_the_sandbox() -> None:
    with pytest.raises(PermissionDenied):
        command_permissions.authorize(CI, VIEW, BuildInSandbox(context="-", owner="u2").command())
    with pytest.raises(Invalid, match="unknown arguments owner"):
        command_permissions.authorize(
            CI, VIEW, NodeCommand(verb=BuildImage.verb, args='{"context": "-", "owner": "u2"}')
        )


def packed(path: Path, index: object, **files: bytes) -> Path:
    path.write_bytes(tar_of({**files, archive.INDEX: json.dumps(index).encode()}))
    return path


def test_only_the_configuration_and_the_layers_leave_the_sandbox(tmp_path: Path) -> None:
    index = [{"Config": "c", "Layers": ["a", "a"], "RepoTags": ["nginx:latest"]}]
    copy_image(packed(tmp_path / "given", index, c=b"{}", a=b"layer", more=b"?"), tmp_path / "clean")
    assert archive.names(tmp_path / "clean") == [()]
    with tarfile.open(tmp_path / "clean") as tar:
        files = {each.name: tar.extractfile(each).read() for each in tar}
    (image,) = json.loads(files.pop(archive.INDEX))
    assert [files[name] for name in (image["Config"], *image["Layers"])] == [b"{}", b"layer", b"layer"]
    assert len(files) == 2


def test_an_image_from_the_sandbox_cannot_pass_for_a_cached_step(tmp_path: Path) -> None:
    steps = [{"created_by": "/bin/sh -c make"}]
    config = json.dumps({"history": steps, "History": steps}).encode()
    copy_image(packed(tmp_path / "given", [{"Config": "c", "Layers": []}], c=config), tmp_path / "clean")
    with tarfile.open(tmp_path / "clean") as tar:
        (history,) = json.load(tar.extractfile("file0")).values()
    assert [each["created_by"] for each in history] == ["/bin/sh -c make", "pyswarm: built in a sandbox"]


@pytest.mark.parametrize("key", ["rootfs", "RootFS"])
def test_an_image_from_the_sandbox_cannot_claim_another_images_layer(tmp_path: Path, key: str) -> None:
    config = json.dumps({key: {"type": "layers", "diff_ids": ["sha256:" + "1" * 64]}}).encode()
    given = packed(tmp_path / "given", [{"Config": "c", "Layers": ["a"]}], c=config, a=b"own")
    copy_image(given, tmp_path / "clean")
    with tarfile.open(tmp_path / "clean") as tar:
        (rootfs,) = json.load(tar.extractfile("file0")).values()
    assert rootfs["diff_ids"] == [f"sha256:{hashlib.sha256(b'own').hexdigest()}"]


@pytest.mark.parametrize(
    "index", [[], {}, [{"Config": "missing", "Layers": []}], [{"Config": [], "Layers": 1}]]
)
def test_a_malformed_result_is_refused(tmp_path: Path, index: object) -> None:
    with pytest.raises(Invalid, match="produced no usable image"):
        copy_image(packed(tmp_path / "given", index), tmp_path / "clean")


def test_a_link_out_of_the_sandbox_is_not_followed(tmp_path: Path) -> None:
    (tmp_path / "given").symlink_to(packed(tmp_path / "elsewhere", [{"Config": "c", "Layers": []}], c=b"{}"))
    with pytest.raises(Invalid, match="Not a regular file"):
        copy_image(tmp_path / "given", tmp_path / "clean")
