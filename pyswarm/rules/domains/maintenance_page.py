"""The page that visitors get while a site is in maintenance, and the limits of its texts.

At these limits, a page in base64 fits into the 16 KiB that HAProxy reads as one line of a map file."""

import hashlib
import html

MAX_PAGE_BYTES = 8 * 1024
MAX_MESSAGE = 200
"""Characters, of which each may take six bytes in HTML."""
PLACEHOLDER = "{{message}}"
MAX_PLACEHOLDERS = 2
DEFAULT_MESSAGE = "This site will be back shortly."
_DEFAULT_PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Down for maintenance</title>
<style>
body { font: 1.125rem/1.5 system-ui, sans-serif; max-width: 34rem; margin: 20vh auto 0; padding: 0 1.5rem }
p { white-space: pre-line; overflow-wrap: anywhere }
</style>
<main>
<h1>Down for maintenance</h1>
<p>{{message}}</p>
</main>
</html>
"""


def render(page: str, message: str) -> str:
    """Return a stack's own page, or else the default one, with the message as text."""
    return (page or _DEFAULT_PAGE).replace(PLACEHOLDER, html.escape(message or DEFAULT_MESSAGE))


def digest(page: str) -> str:
    """Return what a proxy reports to confirm that it has this rendered page."""
    return hashlib.sha256(page.encode()).hexdigest()[:16]


def find_page_problem(page: str) -> str | None:
    if (size := len(page.encode())) > MAX_PAGE_BYTES:
        return (
            f"the page has {size} bytes, above the limit of {MAX_PAGE_BYTES}: load images from another site"
        )
    if page.count(PLACEHOLDER) > MAX_PLACEHOLDERS:
        return f"the page may have {PLACEHOLDER} at most {MAX_PLACEHOLDERS} times"
    return "the page has a NUL character: save it as UTF-8" if "\0" in page else None


def find_message_problem(message: str) -> str | None:
    if len(message) > MAX_MESSAGE:
        return f"the message has {len(message)} characters, above the limit of {MAX_MESSAGE}"
    return "the message has a NUL character" if "\0" in message else None
