"""Keeps the references of the messages that a record stores as plain text, in its field `phrases`. Does no I/O."""

from collections.abc import Callable, Iterable
from dataclasses import replace

from pyswarm.objects import GitSource, StackPreviews, StackRevision, StoredPhrase
from pyswarm.status.phrases import Phrase, from_parts, parts_of, restore, split


def with_phrases[Record: GitSource | StackPreviews | StackRevision](record: Record, *written: str) -> Record:
    """Return the record with the references of the messages that the caller has just `written` into it."""
    known = _index(record) | {text: StoredPhrase(parts=parts_of(text)) for text in written if text}
    present: dict[str, StoredPhrase] = {}

    def keep(text: str) -> str:
        if text in known:
            present[text] = known[text]
        return split(text)[0]

    return replace(_map_messages(record, keep), phrases=tuple(present.values()))


def render_phrases[Record: GitSource | StackPreviews | StackRevision](
    record: Record, render: Callable[[Phrase], str]
) -> Record:
    """Return the record with each message as `render` words its phrase."""
    known = _index(record)
    rendered = _map_messages(
        record, lambda text: render(restore(text, known.get(text, StoredPhrase()).parts))
    )
    return replace(rendered, phrases=())


def _index(record: GitSource | StackPreviews | StackRevision) -> dict[str, StoredPhrase]:
    return {from_parts(stored.parts): stored for stored in record.phrases}


def _map_messages[Record: GitSource | StackPreviews | StackRevision](
    record: Record, change: Callable[[str], str]
) -> Record:
    def change_all(texts: Iterable[str]) -> tuple[str, ...]:
        return tuple(map(change, texts))

    if isinstance(record, StackPreviews):
        return replace(record, obstacle=change(record.obstacle))
    if isinstance(record, StackRevision):
        return replace(
            record,
            update_warnings=change_all(record.update_warnings),
            new_warnings=change_all(record.new_warnings),
        )
    return replace(
        record,
        failure=change(record.failure),
        redeploy=record.redeploy and replace(record.redeploy, failure=change(record.redeploy.failure)),
        trouble=change(record.trouble),
        warnings=change_all(record.warnings),
        broken=tuple(replace(commit, error=change(commit.error)) for commit in record.broken),
    )
