"""The command of an environment whose node has moved to a version that pyswarm brings."""

import pytest

from pyswarm.self_update import commands, home, origin


@pytest.fixture
def environment(tmp_path, monkeypatch):
    monkeypatch.setattr(home, "HOME", tmp_path / "home")
    monkeypatch.setattr(home, "ORIGIN", tmp_path / "origin.json")
    (tmp_path / "env/bin").mkdir(parents=True)
    (tmp_path / "env/bin/pyswarm").write_text("old")
    return tmp_path / "env"


def test_it_leads_to_the_new_version_which_remembers_the_origin(environment, monkeypatch):
    packages = environment / "lib/python3.15/site-packages"
    for name in ("pyswarm", "pyswarm-1.0.dist-info"):
        (packages / name).mkdir(parents=True)
    (packages / "pyswarm-1.0.dist-info/direct_url.json").write_text('{"url": "git"}')
    (environment / "bin/docker").write_text("Docker's own client")
    commands.redirect(environment)
    assert (environment / "bin/pyswarm").readlink() == home.HOME / "bin/pyswarm"
    assert not (environment / "bin/docker").is_symlink()

    # A node of 0.10.0 has got the Debian package on its way here, but no apt repository has its releases.
    (home.HOME / "package").mkdir(parents=True)
    monkeypatch.setattr(home, "own_version", lambda: home.HOME)
    assert (origin.is_from_apt(), origin.pip_origin()) == (False, {"url": "git"})


def test_that_of_a_checkout_stays(environment):
    commands.redirect(environment)
    assert (environment / "bin/pyswarm").read_text() == "old"
