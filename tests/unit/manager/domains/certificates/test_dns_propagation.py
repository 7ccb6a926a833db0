"""Waiting for a challenge's record at the name servers."""

from manager.domains.dns_records.challenges import _until_served


async def test_a_name_server_that_is_behind_is_awaited_even_if_it_misses_a_query(monkeypatch) -> None:
    monkeypatch.setattr("manager.domains.dns_records.challenges.POLL", 0)
    answers = [{"ns1": {"new"}, "ns2": set()}, {"ns1": {"new"}}, {}, {"ns2": {"new"}}]

    class Session:
        async def served(self, *_: str) -> dict:
            return answers.pop(0)

    assert await _until_served(Session(), "example.com", "example.com", "TXT", bool, 300)
    assert not answers
