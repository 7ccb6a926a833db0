"""Replaces an original's values in the specs of its temporary copy. Does no I/O.

A text stays if it is *plain*: each of its words is in the Compose files, names a database or its user, or is a small
number or a common setting. So `NODE_ENV=production` and `redis://cache:6379` stay, whatever their variables are called.
Any other value becomes the one that is stored for the copy, a new random one if the stack cannot start without it, its
default in the files, or else empty."""

import hashlib
import re
import string
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import quote

from manager.secrets.release_values import read_variables
from pyswarm.api import RevisionContent, StackSources
from pyswarm.identity.stack_names import stack_of
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.rules.secrets.values import VALUES, list_settings
from pyswarm.rules.stacks.generated_values import list_texts
from pyswarm.specs import with_container

_WORD = re.compile(r"[^\W_]+(?:[._+-]+[^\W_]+)*")
_SETTING = re.compile(
    r"\d{1,3}|true|false|yes|no|on|off|prod|production|staging|development|debug|info|warn|warning|error|json|utc"
    r"|https?|postgres|postgresql|pgsql|mysql|sqlite|mongodb|redis|amqp|smtp|sslmode|disable|localhost|0\.0\.0\.0|127\.0\.0\.1"
    r"|cmd|cmd-shell|none|bin|sh|c",
    re.IGNORECASE,
)
_PORT = re.compile(r"\d{4,5}")
_PASSWORD_NAME = re.compile(
    r"\w*PASSWORD|(\w*_)?(PASS|PW|PIN|SALT|SECRET|(SECRET|APP|ENCRYPTION)_KEY(_BASE)?)", re.IGNORECASE
)
"""The variables that an app or a server may refuse to start without."""
_SETTING_NAME = re.compile(
    r"(POSTGRES|MYSQL|MARIADB|MONGO|REDIS|VALKEY)\w*_(USER|USERNAME|DB|DATABASE|INITDB_ARGS)|PGDATA"
    r"|TZ|LANG|LC_ALL|PATH|PYTHONPATH|DJANGO_SETTINGS_MODULE|FLASK_APP|SPRING_PROFILES_ACTIVE"
    r"|\w+_(ENV|DRIVER|ENGINE|LOCALE|TIME_?ZONE)"
)
"""The variables that say where the copied data is, or which code runs, and how."""
_BASE64 = "base64:"
"""Laravel's keys begin with this."""
_REQUIRED = re.compile(r"\$\{(\w+):?\?")
_DEFAULT = re.compile(r"\$\{(\w+):?-([^$}]*)\}")
_REFERENCES = ("labels", "volume_labels", "registry_auth", "bundle")
"""The fields in `VALUES` that the managers and nodes act on, and that no process in a container gets."""
_FREE_TEXT = ("hostname", "domainname", "dir", "working_dir", "user")
"""The settings in which the original's viewers read no variable."""


class ValueFilter:
    """Converts texts, and notes the variables that it withholds."""

    def __init__(
        self, content: RevisionContent, secrets: Collection[str], given: Mapping[str, str], seed: bytes
    ) -> None:
        """`secrets` are the contents of those that the copy may not have, and `given` are its stored variables. The
        same `seed` gives the same new values."""
        self._given, self._seed = given, seed
        self.withheld: set[str] = set()
        written = _read_compose_files(content)
        env = [entry.partition("=")[::2] for spec in content.services for entry in spec.task.container.env]
        named = (value for name, value in env if _SETTING_NAME.fullmatch(name))
        settings = (text for spec in content.services for text in list_settings(spec))
        project = map(stack_of, content.services) if "COMPOSE_PROJECT_NAME" in written else ()
        self._words = _list_words([written, re.sub(r"\\\w", " ", written), *project, *named, *settings])
        from_env_files = {name: value for name, value in env if name not in self._words}
        self._variables = from_env_files | read_variables(content)
        self._names = {value: name for name, value in self._variables.items() if name not in given}
        self._new: dict[str, str] = {}

        sources = content.sources or StackSources()
        names = sources.recipe_variables + sources.generated_variables
        self._generated = {value for name in names if (value := self._variables.get(name))}
        self._words -= self._generated  # a setting may have one, such as a hidden path
        passwords = (v for name, v in (*env, *self._variables.items()) if _PASSWORD_NAME.fullmatch(name))
        self._renew_passwords({*secrets, *self._generated, *passwords})
        self._replace_variables(written)

    def _renew_passwords(self, passwords: Iterable[str]) -> None:
        """One that is a known word, such as `postgres`, stays: its other uses could not be told apart."""
        for password in passwords:
            if not all(word in self._words or _SETTING.fullmatch(word) for word in _list_words([password])):
                new = self._make_value(password)
                self._new |= {password: new, quote(password, safe=""): new}

    def _replace_variables(self, written: str) -> None:
        for name, value in self._variables.items():
            if name in self._given and (value in self._new or not self._is_plain(value)):
                self._new[value] = self._given[name]
        # A URL that has only a password to hide is plain by now.
        others = {name: value for name, value in self._variables.items() if not self._is_plain(value)}
        required, defaults = set(_REQUIRED.findall(written)), dict(_DEFAULT.findall(written))
        self._new |= {value: defaults.get(name, "") for name, value in others.items()}
        self._new |= {value: self._make_value(value) for name, value in others.items() if name in required}
        # A plain value may be a part of a word, as in `app-${STAGE}`.
        self._new = {value: value for value in self._variables.values() if _WORD.fullmatch(value)} | self._new

    def convert_spec[M: Message](self, spec: M) -> M:
        """Return a service's spec, or a part of it, with the copy's values."""
        values = VALUES.get(type(spec), {}).keys() - _REFERENCES
        changes: dict[str, object] = {}
        for name in (field.name for field in own_fields(spec)):
            value = getattr(spec, name)
            if name == "env":
                changes[name] = tuple(map(self._convert_entry, value))
            elif name == "hosts":
                changes[name] = tuple(entry for entry in value if self.replace_known(entry) == entry)
            elif name in _FREE_TEXT:
                changes[name] = self.replace_known(value)
            else:
                changes[name] = self._convert_field(value, is_value=name in values)
        return replace(spec, **changes)

    def _convert_field(self, value: Any, *, is_value: bool) -> object:  # Any: the type of any field
        match value:
            case Message():
                return self.convert_spec(value)
            case tuple():
                return tuple(self._convert_field(part, is_value=is_value) for part in value)
            case Mapping():
                return {key: self._convert_field(text, is_value=is_value) for key, text in value.items()}
            case str() if is_value:
                return self._convert_words(value)
            case str() if any(generated in value for generated in self._generated):
                return self.replace_known(value)
            case _:
                return value

    def _convert_entry(self, entry: str) -> str:
        name, equals, value = entry.partition("=")
        is_plain = self._is_plain(value)
        if name in self._given and (not is_plain or value == self._variables.get(name, "")):
            return f"{name}={self._given[name]}"
        if not is_plain:  # as from an encrypted file
            self.withheld.add(name)
        return name + equals + (self.replace_known(value) if is_plain else "")

    def _convert_words(self, text: str) -> str:
        def convert(word: re.Match[str]) -> str:
            return word[0] if self._is_plain_word(word[0]) else self._make_value(word[0])

        return "".join(
            self.replace_known(part) if part in self._new else _WORD.sub(convert, part)
            for part in self._split(text)
        )

    def convert_variables(self, values: Mapping[str, str]) -> dict[str, str]:
        return {name: self._convert_entry(f"{name}={v}").partition("=")[2] for name, v in values.items()}

    def convert_file(self, text: str) -> str | None:
        """Return a config's content for the copy, or None if it may hold a value that is not known."""
        return self.replace_known(text) if self._is_plain(text) else None

    def replace_known(self, text: str) -> str:
        """Replace the values of the original's variables and secrets, and keep the rest."""
        parts = self._split(text)
        changed = (part for part in parts if self._new.get(part, part) != part)
        self.withheld.update(self._names[part] for part in changed if part in self._names)
        return "".join(self._new.get(part, part) for part in parts)

    def _split(self, text: str) -> list[str]:
        """Return the text in parts, with each value that is replaced as a part of its own."""
        found = sorted((value for value in self._new if value and value in text), key=len, reverse=True)
        values = "|".join(map(re.escape, found))
        return list(filter(None, re.split(rf"(?<![^\W_])({values})(?![^\W_])", text))) if found else [text]

    def _is_plain(self, text: str) -> bool:
        rest = (part for part in self._split(text) if part not in self._new)
        return all(map(self._is_plain_word, _list_words(rest)))

    def _is_plain_word(self, word: str) -> bool:
        return word in self._words or bool(_SETTING.fullmatch(word) or _PORT.fullmatch(word))

    def _make_value(self, old: str) -> str:
        """Return random text that fits where `old` does: a key often needs its length, in hex or base64."""
        if old.startswith(_BASE64):
            return _BASE64 + self._make_value(old.removeprefix(_BASE64))
        body = old.rstrip("=")
        alphabet = (
            "0123456789abcdef" if set(body) <= set(string.hexdigits) else string.ascii_letters + string.digits
        )
        random = hashlib.shake_256(self._seed + old.encode(errors="replace")).digest(max(len(body), 8))
        return "".join(alphabet[byte % len(alphabet)] for byte in random) + old[len(body) :]


def _read_compose_files(content: RevisionContent) -> str:
    """Return their text. In a stack that was not deployed from files, only the variables count as values."""
    if (sources := content.sources) is None:
        texts = list_texts([with_container(spec, env=()) for spec in content.services])
        return "\n".join(text for text in texts if isinstance(text, str))
    files = (
        f for f in sources.files if f.name in sources.compose_files or f.name.endswith((".yml", ".yaml"))
    )
    return "\n".join(file.data.decode(errors="replace") for file in files if file.kind == "file")


def _list_words(texts: Iterable[str]) -> set[str]:
    return {word for text in texts for word in _WORD.findall(text)}
