"""Quotes a notification for its service, so that foreign text in it mentions nobody and disguises no link.

Apprise escapes text only where it converts it to HTML or Markdown, and leaves mentions even there."""

import re

from pyswarm.plumbing.printable import plain, plain_lines

_LITERAL = ("E-Mail", "JSON", "XML", "Form")
"""Apprise's names of the services that interpret nothing. Every other service counts as a chat."""
_MARKDOWN = ("Discord", "Fluxer", "Guilded", "Mattermost", "Ryver", "Stoat", "Zulip")
"""The services that render Markdown in what Apprise sends as plain text."""
_MARKUP_START = re.compile(r"@(?!sha256:)|\](?=[(\[:])|&(?=#?\w+;)|`(?=`)|~(?=~)")
"""Matches the first character of a mention, a link's target, a character reference or a code fence."""


def body_of(*statements: str) -> str:
    """Join a notification's statements. A statement's further lines are indented, so that none passes for another."""
    return "\n".join(re.sub(r"\n(?!  )", "\n  ", "\n".join(plain_lines(text))) for text in statements if text)


def quote(service: str, title: str, body: str, *, as_text: bool) -> tuple[str, str]:
    """Return the title and body to send. `as_text` says that Apprise will not convert them to another format."""
    title, body = plain(title), "\n".join(plain_lines(body))
    if service in _LITERAL:
        return title, body
    title, body = _break_markup(title), _break_markup(body)
    return title, f"```\n{body}\n```" if as_text and service in _MARKDOWN else body


def _break_markup(text: str) -> str:
    """Split markup with a zero-width space. Slack, Teams and Google Chat start mentions and links with `<`."""
    return _MARKUP_START.sub("\\g<0>\u200b", text).replace("<", "\N{FULLWIDTH LESS-THAN SIGN}")
