"""The ciphertext of a file that SOPS has encrypted never becomes a value."""

import pytest

from cli.parsing import values
from compose.convert import convert_stack
from compose.load import load_project
from pyswarm.errors import Invalid

SEALED = "ENC[AES256_GCM,data:c2VhbGVk,iv:aXY=,tag:dGFn,type:str]"
FORMS = {
    "dotenv": f"KEY={SEALED}\nsops_mac={SEALED}\n",
    "windows": f"\ufeffKEY={SEALED}\r\n",
    "yaml": f"KEY: {SEALED}\nsops:\n    age:\n        - recipient: age1\n    mac: {SEALED}\n",
    "json": f'{{\n\t"KEY": "{SEALED}",\n\t"sops": {{}}\n}}',
    "binary": f'{{"data":"{SEALED}","sops":{{}}}}',
    "ini": f"[db]\nKEY = {SEALED}\n\n[sops]\nmac = {SEALED}\n",
}


def convert(directory, text, attributes, secret="file: .env", **environ):
    (directory / ".env").write_text(text)
    secrets = f"secrets: {{key: {{{secret}}}}}" if "secrets" in attributes else ""
    (directory / "compose.yml").write_text(f"services: {{db: {{image: db, {attributes}}}}}\n{secrets}")
    return convert_stack(load_project([directory / "compose.yml"], project_name="p", environ=environ), "p")


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    "attributes",
    [
        "env_file: .env",
        "env_file: [{path: .env, format: raw}]",
        "environment: [KEY]",
        "command: 'run ${KEY}'",
        "ports: ['${KEY}:80']",
        "secrets: [key]",
    ],
)
def test_ciphertext_is_refused_as_a_value(tmp_path, form, attributes):
    with pytest.raises(Invalid, match=r"\.env is encrypted with SOPS.*sops --decrypt"):
        convert(tmp_path, FORMS[form], attributes, "environment: KEY")


def test_the_env_file_of_a_single_service_is_refused(tmp_path):
    (tmp_path / "prod.env").write_text(FORMS["dotenv"])
    with pytest.raises(Invalid, match=r"prod\.env is encrypted with SOPS"):
        values.environment([], [str(tmp_path / "prod.env")], {})


@pytest.mark.parametrize("form", FORMS)
def test_a_secret_file_gets_a_warning_because_its_service_may_decrypt_it(tmp_path, form):
    (tmp_path / "key.enc").write_text(FORMS[form])
    specs = convert(tmp_path, "", "secrets: [key]", "file: key.enc")
    assert specs.secrets[0].data == FORMS[form].encode()
    assert "key.enc is encrypted with SOPS" in str(specs.warnings[0])


def test_ciphertext_that_is_unused_or_overridden_is_harmless(tmp_path):
    convert(tmp_path, FORMS["dotenv"], "init: true")
    convert(tmp_path, f"# KEY={SEALED}\nDOCUMENT='{FORMS['binary']}'", "env_file: .env")
    specs = convert(tmp_path, FORMS["dotenv"], "environment: [KEY]", KEY="from sops exec-env")
    assert specs.services[0].task.container.env == ("KEY=from sops exec-env",)
