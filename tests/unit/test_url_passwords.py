"""The passwords of URLs are masked, and nothing else."""

import pytest

from pyswarm.plumbing.url_passwords import mask_passwords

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
