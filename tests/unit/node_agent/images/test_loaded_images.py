"""A node knows which of its images came from an archive."""

from types import SimpleNamespace

from node_agent.images.store.provenance import Provenance


async def test_a_restarted_agent_still_knows_them(tmp_path):
    image = SimpleNamespace(id="a" * 64)

    def start():
        return Provenance(tmp_path / "provenance.json", SimpleNamespace(has=bool), list)

    await start()._mark_loaded(image.id, is_loaded=True)
    assert start().is_loaded(image)
