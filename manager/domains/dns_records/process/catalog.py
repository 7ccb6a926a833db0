"""Finds dns-lexicon's providers, and configures them with the options of a secret.

They are used without lexicon's `Client`, which would download the public suffix list to guess the zone."""

import argparse
import difflib
import pkgutil
from collections.abc import Mapping
from typing import Any

from lexicon._private import discovery, providers
from lexicon.config import ConfigResolver

from manager.domains.dns_records.process.errors import Refused

_UNSUITABLE = ("auto", "localzone")
"""The first guesses the provider with public look-ups, and the second edits a file on one manager."""
_FLAGS = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


def names() -> list[str]:
    return [each.name for each in pkgutil.iter_modules(providers.__path__) if each.name not in _UNSUITABLE]


def typed_options(name: str, options: Mapping[str, str]) -> Mapping[str, object]:
    """Return all of a provider's options, as lexicon's command line would pass them. Raises Refused."""
    if name not in names():
        similar = difflib.get_close_matches(name.replace("rfc2136", "ddns"), names(), 3)
        raise Refused(
            "there is no such provider" + (f": did you mean {' or '.join(similar)}?" if similar else "")
        )
    if discovery.find_missing_extras(name):
        raise Refused(
            f"it needs more libraries: install dns-lexicon[{name}] in pyswarm's environment on every manager"
        )
    parser = argparse.ArgumentParser(add_help=False)
    discovery.load_provider_module(name).Provider.configure_parser(parser)
    accepted = {action.dest: action for action in parser._actions}
    if not options.keys() <= accepted.keys():
        # The unknown name is not shown, because it may be part of a token.
        raise Refused(f"its secret has an unknown option: use {', '.join(accepted)}")
    return {
        key: _typed(action, options[key]) if key in options else action.default
        for key, action in accepted.items()
    }


def _typed(action: argparse.Action, text: str) -> object:
    if action.nargs == 0:
        return flag(action.dest, text)
    if action.choices and text not in action.choices:
        raise Refused(f"the option {action.dest} must be one of {', '.join(action.choices)}")
    try:
        return action.type(text) if callable(action.type) else text
    except ValueError:
        raise Refused(f"the option {action.dest} must be a number") from None


def flag(option: str, text: str) -> bool:
    if text.lower() not in _FLAGS:
        raise Refused(f"the option {option} must be true or false")
    return _FLAGS[text.lower()]


def provider(name: str, options: Mapping[str, object], zone: str, ttl: int) -> Any:  # `Any`: it has no types
    module = discovery.load_provider_module(name)
    if suffixes := getattr(module, "tldextract", None):  # use the list that comes with it
        suffixes.extract = suffixes.TLDExtract(cache_dir=None, suffix_list_urls=())
    settings = {"provider_name": name, "domain": zone, "ttl": ttl, name: {**options, "domain": zone}}
    return module.Provider(ConfigResolver().with_dict(settings))
