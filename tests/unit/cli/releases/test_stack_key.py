"""`stack key`, and deploys of files that are encrypted with SOPS."""

from unittest.mock import AsyncMock

import pytest

from pyswarm.client import Client
from pyswarm.errors import PermissionDenied
from tests.sops_files import ENCRYPTED, KEY, encrypted_to
from tests.unit.stack_releases import service, specs, write


def key_of(swarm, stack):
    return swarm("stack", "key", stack).stdout.strip()


@pytest.mark.parametrize("use", [{"env_file": ".env"}, {"environment": ["PASSWORD=${PASSWORD:?}"]}])
def test_only_its_own_stack_decrypts_a_file_and_records_the_ciphertext(swarm, project, use):
    key = key_of(swarm, "shop")
    assert key != key_of(swarm, "other")
    write(project, {"web": service(**use)}, name="shop")
    (project / ".env").write_text(encrypted_to(key, "app.env"))
    assert "is encrypted with SOPS" in swarm("stack", "deploy", "-p", "other", code=1).stderr
    assert "opensesame" not in swarm("stack", "deploy").output
    assert "PASSWORD=opensesame" in specs(swarm)["shop_web"].task.container.env
    swarm("stack", "export", "shop", "-o", "saved")
    assert (project / "saved/.env").read_text() == (project / ".env").read_text()
    swarm("stack", "env", "set", "shop", "PASSWORD=stored")
    swarm("stack", "deploy", "-c", "saved/compose.yml", "shop")
    assert "PASSWORD=stored" in specs(swarm)["shop_web"].task.container.env
    swarm("stack", "env", "set", "shop", "PASSWORD=pin")
    plan = swarm("stack", "plan", "--format", "json").stdout
    assert "env.PASSWORD" in plan and '"stored"' not in plan and '"pin"' not in plan
    swarm("stack", "rollback", "shop")
    assert "PASSWORD=opensesame" in specs(swarm)["shop_web"].task.container.env
    swarm("stack", "env", "unset", "shop", "--all")
    swarm("stack", "rm", "shop")
    assert key_of(swarm, "shop") == key


def test_a_locked_secret_gets_a_warning_until_the_stack_has_a_key(swarm, project):
    write(project, {"web": service(secrets=["key"])}, name="shop", secrets={"key": {"file": "key.der"}})
    (project / "key.der").write_text(ENCRYPTED["key.der"])
    assert "containers get its ciphertext" in swarm("stack", "deploy").stderr
    key = key_of(swarm, "shop")
    assert "make it a config" in swarm("stack", "deploy", code=1).stderr
    (project / "key.der").write_text(encrypted_to(key, "key.der").replace("data:", "data:AAAA", 1))
    assert "key.der was altered" in swarm("stack", "deploy", code=1).stderr
    (project / "key.der").write_text(encrypted_to(key, "key.der"))
    assert "SOPS" not in swarm("stack", "deploy").stderr
    (project / "key.der").write_bytes(b"opensesame\0\xff\r\n")
    decrypted = specs(swarm)
    swarm("stack", "deploy")
    assert specs(swarm) == decrypted


def test_the_users_own_key_decrypts(swarm, project, monkeypatch):
    write(project, {"web": service(environment=["PASSWORD"])}, name="shop")
    (project / "prod.env").write_text(ENCRYPTED["app.env"])
    monkeypatch.setenv("SOPS_AGE_KEY_FILE", str(project / "keys.txt"))
    assert "cannot be read" in swarm("stack", "deploy", "--env-file", "prod.env", code=1).stderr
    (project / "keys.txt").write_text(f"# created: today\r\n{KEY}\r\n")
    swarm("stack", "deploy", "--env-file", "prod.env")
    assert specs(swarm)["shop_web"].task.container.env == ("PASSWORD=opensesame",)


def test_a_bound_file_gets_a_warning(swarm, project):
    write(project, {"web": service(volumes=["./key.der:/key:ro"])}, name="shop")
    (project / "key.der").write_text(ENCRYPTED["key.der"])
    assert "./key.der is encrypted with SOPS" in swarm("stack", "plan").stderr


def test_a_user_who_may_not_use_the_key_learns_why(swarm, project, monkeypatch):
    write(project, {"web": service(env_file=".env")}, name="shop")
    (project / ".env").write_text(encrypted_to(key_of(swarm, "shop"), "app.env"))
    monkeypatch.setattr(Client, "stack_key", AsyncMock(side_effect=PermissionDenied("not an operator")))
    error = swarm("stack", "plan", code=1).stderr
    assert "operator role" in error and "encrypt it" not in error


def test_a_first_deploy_both_generates_a_value_and_decrypts_a_secret(swarm, project):
    web = service(secrets=["key"], environment=["KEY"])
    top_level = {"secrets": {"key": {"file": "key.der"}}, "x-pyswarm": {"generate": ["KEY"]}}
    write(project, {"web": web}, name="shop", **top_level)
    (project / "key.der").write_text(encrypted_to(key_of(swarm, "shop"), "key.der"))
    assert "SOPS" not in swarm("stack", "deploy", "-d").stderr


@pytest.mark.parametrize(("file", "paths"), [("flat.json", ()), ("app.binary", (".",))])
def test_the_stacks_key_opens_an_env_file_that_is_no_dotenv_while_locked(swarm, project, file, paths):
    write(project, {"web": service(environment=["PASSWORD"])}, name="shop")
    (project / file).write_text(encrypted_to(key_of(swarm, "shop"), file))
    swarm("stack", "deploy", "-d", "--env-file", file, *paths)
    assert specs(swarm)["shop_web"].task.container.env[0].startswith("PASSWORD=open")


def test_a_file_that_one_stacks_key_opens_cannot_name_another_stack(swarm, project):
    write(project, {"web": service()}, name="shop${PORT:-}")
    (project / "env.json").write_text(encrypted_to(key_of(swarm, "shop"), "flat.json"))
    assert "name or files" in swarm("stack", "deploy", "--env-file", "env.json", code=1).stderr


def test_the_bind_of_an_exported_secrets_placeholder_gets_a_warning(swarm, project):
    web = service(secrets=["key"], volumes=["./key:/key:ro"])
    write(project, {"web": web}, name="shop", secrets={"key": {"file": "key"}})
    (project / "key").write_text("opensesame")
    swarm("stack", "deploy", "-d")
    swarm("stack", "export", "shop", "-o", "saved")
    assert "./key holds a placeholder" in swarm("stack", "plan", "./saved").stderr
