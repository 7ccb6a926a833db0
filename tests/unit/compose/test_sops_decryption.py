"""Files from the real `sops` decrypt as `sops decrypt` does it, and altered ones are refused."""

import json
import re

import pytest

from compose.errors import ComposeErrors
from compose.files import MemoryDisk
from deployer.loading import load
from pyswarm.sops.keyring import Altered, Keyring, Locked
from tests.sops_files import DECRYPTED, ENCRYPTED, KEY

OWN_KEY = {"SOPS_AGE_KEY": KEY}
LOCKED = {"other.env": "the key for age1", "groups.env": "key groups", "app.ini": "not in the dotenv"}


def decrypt(name, text, encoding="utf-8"):
    return Keyring(OWN_KEY).decrypt(name, text.encode(encoding, "surrogateescape")).text


def load_with(directory, name, attributes, rest="", **environ):
    (directory / ".env").write_text(ENCRYPTED[name])
    (directory / "compose.yml").write_text(f"services: {{db: {{image: db, {attributes}}}}}\n{rest}")
    return load(directory, project_name="shop", environ=OWN_KEY | environ)


@pytest.mark.parametrize("name", sorted(ENCRYPTED.keys() - LOCKED.keys() - {"latin1.env", "numbers.json"}))
def test_the_result_is_that_of_sops(name):
    expected = re.sub(r"(?m)^(# inline)\n(.*)", r"\2 \1", DECRYPTED[name])  # SOPS moves this comment
    assert decrypt(name, ENCRYPTED[name]) == expected
    assert decrypt(name, ENCRYPTED[name].replace("\n", "\r\n"), "utf-8-sig") == expected


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be"])
def test_an_encrypted_file_in_utf16_does_not_pass_as_a_binary_secret(encoding):
    with pytest.raises(Altered, match="save it as UTF-8"):
        decrypt("app.env", ENCRYPTED["app.env"], encoding)


@pytest.mark.parametrize(
    ("name", "pattern", "replacement"),
    [
        ("app.env", "PASSWORD=.*\n", ""),
        ("app.env", "PASSWORD=.*", "PASSWORD=opensesame"),
        ("app.env", "PASSWORD=", "RENAMED="),
        ("app.env", "(PASSWORD=.*\n)(.*\n)", r"\2\1"),
        ("app.env", "(PASSWORD=.*type:)str]\n", r"\g<0>\1comment]\n"),
        ("app.env", "=80", "=81"),
        ("app.env", "lastmodified=2", "lastmodified=1"),
        ("app.env", r"\Z", "sops_mac_only_encrypted=true\n"),
        ("suffix.env", r"\Z", "PASSWORD=mine\n"),
        ("marked.env", "B=.*\n", ""),
        ("repeated.json", '"a": .*', ""),
        ("flat.yaml", "type:str", "type:int"),
        ("flat.yaml", r"\Z", "ADDED: x\n"),
        ("flat.yaml", r"\A", "a: &a [*a]\n"),
        ("flat.yaml", r"\A", r'a: "\\UFFFFFFFF"\n'),
        ("flat.json", "{", r'{"\\ud800": null,'),
        ("tree.json", r"-2\.5", "2.5"),
        ("key.der", "data:", "data:AAAA"),
        ("key.der", "YWdl", "AAAA"),
    ],
)
def test_an_altered_file_is_refused(name, pattern, replacement):
    with pytest.raises(Altered, match=f"{name} was altered"):
        decrypt(name, re.sub(pattern, replacement, ENCRYPTED[name], count=1))


@pytest.mark.parametrize("name", LOCKED)
def test_a_locked_file_is_refused_with_its_reason(tmp_path, name):
    for attributes in ("env_file: .env", "environment: [PASSWORD]"):
        with pytest.raises(ComposeErrors, match=LOCKED[name]):
            load_with(tmp_path, name, attributes)


def test_names_and_unencrypted_values_need_not_be_utf8():
    assert decrypt("latin1.env", ENCRYPTED["latin1.env"]) == DECRYPTED["latin1.env"]


def test_extreme_numbers_keep_their_values():
    text = decrypt("numbers.json", ENCRYPTED["numbers.json"])
    assert json.loads(text, parse_int=float) == json.loads(DECRYPTED["numbers.json"])


def test_a_byte_order_mark_is_no_part_of_a_variables_name(tmp_path):
    (service,) = load_with(tmp_path, "marked.env", "env_file: .env").specs.services
    assert sorted(service.task.container.env) == ["A=1", "B=2"]


def test_another_key_type_is_named():
    with pytest.raises(Locked, match="it uses pgp keys"):
        decrypt("x", ENCRYPTED["flat.yaml"].replace(" age:", " pgp:").replace("recipient:", "fp:"))


@pytest.mark.parametrize("name", ["app.env", "app.binary"])
def test_an_env_file_means_what_it_meant_before_encryption(tmp_path, name):
    stack = load_with(tmp_path, name, "env_file: .env", DB_HOST="host")
    expected = {"QUOTED=two\nlines # é", "SINGLE=a$b\\n", "URL=db://opensesame@host", "EMPTY="}
    assert expected < set(stack.specs.services[0].task.container.env)
    assert stack.sources.variables == {"DB_HOST": "host"}
    assert "opensesame" not in repr(stack.sources)


@pytest.mark.parametrize("name", ["flat.yaml", "flat.json"])
@pytest.mark.parametrize("entry", [".env", "[{path: .env, format: raw}]"])
def test_yaml_and_json_values_are_literal(tmp_path, name, entry):
    (service,) = load_with(tmp_path, name, f"env_file: {entry}").specs.services
    assert sorted(service.task.container.env) == ["DEBUG=false", "PASSWORD=open'$esame\"\n", "PORT=80"]


@pytest.mark.parametrize("name", ["unclosed.env", "tree.yaml", "key.der"])
def test_errors_do_not_quote_plain_text(tmp_path, name):
    with pytest.raises(ComposeErrors) as raised:
        load_with(tmp_path, name, "env_file: .env")
    position = raised.value.problems[0].position
    assert "opensesame" not in str(raised.value) + position.source.line(position.line)


def test_an_error_hides_an_interpolated_value(tmp_path):
    with pytest.raises(ComposeErrors, match="PASSWORD") as raised:
        load_with(tmp_path, "app.env", "ports: ['$PASSWORD']")
    assert "opensesame" not in str(raised.value)


def test_a_config_stays_encrypted_and_a_build_argument_gets_a_warning(tmp_path):
    attributes = "configs: [c], build: {args: {AUTH: 'Bearer $PASSWORD'}}"
    stack = load_with(tmp_path, "app.env", attributes, "configs: {c: {file: .env}}")
    assert stack.specs.configs[0].data.decode() == ENCRYPTED["app.env"]
    assert "build argument AUTH" in stack.notices[0].text


def test_uploaded_files_cannot_choose_a_key_file_on_the_manager(tmp_path):
    (tmp_path / "keys.txt").write_text(KEY)
    files = {"/p/c.yml": b"services: {db: {image: db, env_file: e}}", "/p/e": ENCRYPTED["app.env"].encode()}
    with pytest.raises(ComposeErrors, match="is encrypted with SOPS"):
        load("/p/c.yml", disk=MemoryDisk(files), environ={"SOPS_AGE_KEY_FILE": str(tmp_path / "keys.txt")})
