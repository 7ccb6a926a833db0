"""`stack import`: what the loader reads from a converted Coolify template, and the layout of the new file."""

import pytest
from click.testing import CliRunner

from cli.releases.importing import import_
from compose.errors import ComposeErrors, Source
from compose.files import MemoryDisk
from compose.importing.conversion import import_file
from compose.importing.document import Document
from compose.importing.writing import write
from deployer import loading
from pyswarm.errors import Invalid

TEMPLATE = """# slogan: A shop
# port: 8080
services:
  web:
    image: shop
    environment: &environment
      - SERVICE_URL_SHOP
      - DATABASE=$SERVICE_NAME_DB/${DATABASE:-shop}
      - ORIGIN=${ORIGIN:-$SERVICE_URL_SHOP_8080}
      - KEY=${KEY:?$SERVICE_HEX_64_KEY}
  db:
    image: db
    exclude_from_hc: true
    environment: {SERVICE_FQDN_ADMIN_81: /admin, NAME: $DATABASE}
    volumes:
      - data:/data
      - type: bind
        source: ./init.sh
        target: /init.sh
        content: |
          echo $$ ${1:-é} $SERVICE_HEX_64_KEY
  worker:
    image: shop
    environment:
      <<: *environment
      ROLE: worker
    volumes: [./init.sh:/start.sh]
"""


def imported(text, domains=("shop.test",)):
    result = import_file(Source("t.yml", text), domains)
    assert import_file(Source("t.yml", result.text), domains).text == result.text
    return result


def load(text, **environ):
    disk = MemoryDisk({"/p/compose.yml": text.encode()})
    return loading.load("/p/compose.yml", stack_name="s", environ=environ, disk=disk)


def routes(stack):
    return {
        (spec.name, route.host, route.path, route.port)
        for spec in stack.specs.services
        for route in spec.domains
    }


def test_variables_mean_what_they_mean_in_coolify():
    project = load(imported(TEMPLATE).text, SERVICE_HEX_64_KEY="ab").project
    web, db, worker = (project.services[name].environment for name in ("web", "db", "worker"))
    assert (web["DATABASE"], web["ORIGIN"], web["KEY"]) == ("db/shop", "https://shop.test", "ab")
    assert (db["NAME"], db["SERVICE_HEX_64_KEY"]) == ("shop", "ab")
    assert (worker["ROLE"], worker["KEY"]) == ("worker", "ab")
    assert [(recipe.alphabet, recipe.length) for recipe in project.recipes.values()] == [("hex", 64)]


def test_one_variable_moves_the_domain_and_its_urls():
    stack = load(imported(TEMPLATE).text, DOMAIN_SHOP="new.test")
    assert routes(stack) == {("s_web", "new.test", "/", 8080), ("s_db", "admin.shop.test", "/admin", 81)}
    assert stack.project.services["web"].environment["ORIGIN"] == "https://new.test"


def test_an_inline_script_keeps_its_text_and_is_executable():
    specs = load(imported(TEMPLATE).text).specs
    assert [config.data.decode() for config in specs.configs] == ["echo $$ ${1:-é} $SERVICE_HEX_64_KEY\n"]
    assert [config.mode for spec in specs.services for config in spec.task.container.configs] == [0o755] * 2


def test_a_message_does_not_become_a_password():
    text = "services: {a: {image: a, environment: [SERVICE_URL_A, 'P=${P:?set it}']}}"
    assert "${P:?set it}" in imported(text).text


def test_an_ordinary_file_with_similar_names_is_unchanged():
    text = (
        "services: {a: {image: a, environment: ['SERVICE_URL_A=http://a', 'B=${SERVICE_URL_B:-http://b}']}}"
    )
    assert imported(text).text == text


def test_an_address_behind_a_middleware_is_not_published():
    label = "traefik.http.middlewares.auth.basicauth.users=a:b"
    result = imported(f"services: {{a: {{image: a, environment: [SERVICE_URL_A], labels: ['{label}']}}}}")
    assert not routes(load(result.text))
    assert any(note.lost and "not published" in note.message for note in result.notes)


@pytest.mark.parametrize("domains", [["a b"], ["$X.test"], ["other=a.test"], ["a.test", "b.test"], [""]])
def test_a_wrong_domain_is_refused(domains):
    with pytest.raises(Invalid):
        imported(TEMPLATE, domains)


def test_loading_a_template_names_the_command():
    with pytest.raises(ComposeErrors, match="stack import"):
        load(TEMPLATE)
    valid = "services: {a: {image: a, environment: [SERVICE_URL_A]}}"
    assert "stack import" in str(load(valid).specs.warnings)
    assert not load(valid, SERVICE_URL_A="mine").specs.warnings


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_command_reads_files_from_windows(encoding):
    data = TEMPLATE.replace("\n", "\r\n").encode(encoding)
    result = CliRunner().invoke(import_, ["-", "--domain", "Shop.test"], input=data)
    assert result.stdout == imported(TEMPLATE).text
    assert "https://shop.test" in result.stderr


def test_an_edit_keeps_the_layout_and_changes_one_use_of_an_anchor():
    text = """# top
x-base: &base
  labels: [a=b]
  x-mode: 0755
services:
  a:
    <<: *base
    image: 'a' # pinned

  # second
  b:
    <<: *base
    command: >
      one
      two
        three
"""
    document = Document(Source("t.yml", text))
    document.services["a"]["labels"].append("on")
    assert write(document) == text.replace("pinned\n", 'pinned\n    labels:\n      - a=b\n      - "on"\n')


BOMB = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40))


@pytest.mark.parametrize("text", ["", "[]", "services: [a]", "services: &a {a: *a}", BOMB], ids=range(5))
def test_other_files_are_refused(text):
    with pytest.raises(ComposeErrors):
        imported(text)
