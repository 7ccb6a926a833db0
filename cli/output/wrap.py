"""Wraps text to the terminal's width."""

import shutil
import textwrap

from pyswarm.plumbing.printable import plain


def paragraph(text: str, first: str = "", rest: str = "") -> str:
    """Wrap `text`, prefixing the first line with `first` and the others with `rest`. Long words such as commands and
    addresses are not broken."""
    width = min(shutil.get_terminal_size().columns, 110)
    return textwrap.fill(
        plain(text),
        width,
        initial_indent=first,
        subsequent_indent=rest,
        break_long_words=False,
        break_on_hyphens=False,
    )
