"""No report about a change shows the password of a URL."""

import pytest

from engine_api.containers.execs import _event_command
from manager.notifications import outbox
from pyswarm.objects import Channel, Notice
from pyswarm.plumbing.url_passwords import mask_passwords
from pyswarm.rules.services.change_sentences import sentences
from pyswarm.rules.services.spec_diff import diff
from pyswarm.specs import ContainerSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit.stack_releases import service, write

URLS = [
    "postgres://app:{}@db:5432/shop",
    "redis://:{}@cache",
    "postgresql+psycopg://app@server:{}@db/shop",
    "mongodb://app:{}@one:27017,two:27017/shop?replicaSet=rs",
    "redis://:{0}@one,redis://:{0}@two",
    "amqp://app:{}@[::1]:5672",
    "jdbc:postgresql://db/shop?user=app&password={}&ssl=true",
    "jdbc:mysql://db:3306/shop?trustCertificateKeyStorePassword={}",
    "jdbc:sqlserver://db:1433;user=sa;Password={};encrypt=true",
    "jdbc:oracle:thin:app/{}@db:1521/shop",
    "app:{}@tcp(db:3306)/shop",
    "sh -c 'migrate --url postgres://app:{}@db && mail ops@example.test'",
    "psql 'postgres://db/shop?password={}'",
    '{{"url":"https://app:{}@api.test","mail":"ops@example.test"}}',
]


@pytest.mark.parametrize(
    "password", ["secret", "p@ss@word", "p%40ss%2F", "a/b+c==", "a:b#c?d", "1234", "$ecret"]
)
@pytest.mark.parametrize("url", URLS)
def test_only_the_password_is_masked(url, password):
    assert mask_passwords(url.format(password)) == url.format("***")


@pytest.mark.parametrize(
    "text",
    [
        "https://registry.test:5000/app@sha256:abc",
        "app:1.2@sha256:abc",
        "http://web:8080?mail=ops@example.test",
        "http://[::1]:80/@ann",
        "ssh://git@example.test:22/shop",
        "postgres://app:${PASSWORD}@db",
        '{"url":"redis://cache:6379","mail":"ops@example.test"}',
    ],
)
def test_text_without_a_password_stays(text):
    assert mask_passwords(text) == text


def test_plans_diffs_rollbacks_and_the_history_show_none(swarm, project):
    def define(password):
        urls = [url.format(password) for url in URLS]
        (project / ".env").write_text(f"URL={urls[0]}\n")
        environment = {f"URL{number}": url for number, url in enumerate(urls)} | {"FROM_FILE": "${URL}"}
        web = service(
            environment=environment,
            command=["serve", *urls],
            labels={"url": urls[0]},
            healthcheck={"test": f"check {urls[0]}"},
            configs=["settings"],
        )
        write(project, {"web": web}, name="shop", configs={"settings": {"content": "\n".join(urls)}})
        return urls[0]

    swarm("deploy", "-m", f"Use {define('hunter@1')}")
    define("hunter@2")
    results = [
        swarm(*command.split())
        for command in (
            "stack plan",
            "stack plan --format json",
            "deploy --dry-run",
            "deploy",
            "stack diff",
            "stack diff shop 1",
            "stack rollback --dry-run",
            "stack rollback",
            "stack history --format json",
        )
    ]
    assert "change variable URL0\n" in results[0].stdout
    assert "+URL=postgres://app:***@db:5432/shop" in results[4].stdout
    assert [result.output for result in results if "hunter" in result.output] == []


def test_notifications_failures_and_events_show_none(swarm):
    url = URLS[0].format("hunter2")
    swarm._call(lambda tx: tx.put(Channel(id="ops")))
    swarm._call(lambda tx: outbox.post(tx, Notice(title=url, body=f"cannot connect to {url}")))
    (notice,) = swarm.objects(lambda view: view.get(Channel, "ops").outbox)
    failure = reason(Code.IMAGE_UNAVAILABLE, image="app", detail=f"proxy {url} refused")
    for shown in (notice.title, notice.body, repr(failure), _event_command(["psql", url])):
        assert "app:***@db" in shown and "hunter" not in shown


def test_a_variable_that_holds_the_urls_password_is_not_printed_beside_it():
    old, new = (ContainerSpec(env=(f"POSTGRES_PASSWORD={word}", f"COLOR={word}")) for word in ("dev", "prod"))
    assert sentences(diff(old, new)) == [
        'change variable COLOR from "dev" to "prod"',
        "change variable POSTGRES_PASSWORD",
    ]
