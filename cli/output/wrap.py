"""Sentences for people, broken where their terminal ends."""

from __future__ import annotations

import shutil
import textwrap


def paragraph(text: str, first: str = "", rest: str = "") -> str:
    """`text` after `first`, its further lines after `rest`; commands and addresses stay whole."""
    width = min(shutil.get_terminal_size().columns, 110)
    return textwrap.fill(
        text,
        width,
        initial_indent=first,
        subsequent_indent=rest,
        break_long_words=False,
        break_on_hyphens=False,
    )
