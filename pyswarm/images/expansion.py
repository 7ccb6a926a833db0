"""Quote removal and variable expansion in the words of a Dockerfile, by BuildKit's rules. Does no I/O."""

import re
from collections.abc import Mapping

from pyswarm.errors import Invalid
from pyswarm.images.budget import Budget
from pyswarm.images.wildcards import join_with_wildcards

MAX_NESTING = 50
_MAX_PATTERN = 4096
_NAME = re.compile(r"\d+|[@*#?$!-]|\w+")
_OPERATOR = re.compile(r":?[-+?]|##?|%%?|//?")


def expand(word: str, variables: Mapping[str, str], escape: str = "\\", budget: Budget | None = None) -> str:
    """Return the word without its quotes and with its variables replaced; an unset variable is empty.

    Raises Invalid for an unclosed quote or brace, an unknown operator, and a missing `${NAME:?}`. `budget` is that of
    the Dockerfile; without it, the word gets its own."""
    return _Scanner(word, variables, escape, budget or Budget()).until("")


def expand_document(text: str, variables: Mapping[str, str], budget: Budget | None = None) -> str:
    """Return the text of a here-document with its variables replaced. Quotes are ordinary characters there."""
    return _Scanner(text, variables, "\\", budget or Budget(), quotes=False).until("")


class _Scanner:
    def __init__(
        self, text: str, variables: Mapping[str, str], escape: str, budget: Budget, *, quotes: bool = True
    ) -> None:
        self._budget = budget
        self._depth = 0
        self._text = text
        self._variables = variables
        self._escape = escape
        self._quotes = quotes
        self._at = 0

    def _next(self) -> str:
        self._at += 1
        return self._text[self._at - 1 : self._at]

    def _take(self, pattern: re.Pattern[str]) -> str:
        found = pattern.match(self._text, self._at)
        self._at = found.end() if found else self._at
        return found[0] if found else ""

    def until(self, end: str, *, keep_escapes: bool = False) -> str:
        """Read up to the next `end` character, and return the text before it with its variables expanded. The `end`
        character is consumed. If `end` is "", read all remaining text.
        """
        parts: list[str] = []
        while (char := self._next()) != end:
            if not char:
                raise Invalid(f"cannot expand {self._text!r} in the Dockerfile: a closing {end} is missing")
            if char == "$" and end != "'":
                self._depth += 1
                if self._depth > MAX_NESTING:
                    raise Invalid(f"the Dockerfile's variables are nested more than {MAX_NESTING} deep")
                parts.append(self._variable())
                self._depth -= 1
                self._budget.spend(len(parts[-1]))
            elif char == self._escape and end != "'":
                following = self._next()
                literal = keep_escapes or (end == '"' and following not in ('"', "$", char))
                parts.append(char + following if literal else following)
            elif char in "\"'" and self._quotes and end not in ('"', "'"):
                parts.append(self.until(char))
            else:
                parts.append(char)
        return "".join(parts)

    def _variable(self) -> str:
        if not self._text.startswith("{", self._at):
            name = self._take(_NAME)
            return self._variables.get(name, "") if name else "$"
        self._at += 1
        name, operator = self._take(_NAME), self._take(_OPERATOR)
        value = self._variables.get(name, "")
        if not name or (not operator and self._next() != "}"):
            raise Invalid(f"cannot expand {self._text!r} in the Dockerfile: bad substitution")
        if not operator:
            return value
        if operator[0] in "#%":
            return _trimmed(value, operator, self._pattern("}", value))
        if operator[0] == "/":
            pattern, replacement = self._pattern("/", value), self.until("}")

            def replace(_: re.Match[str]) -> str:
                self._budget.spend(len(replacement))
                return replacement

            return pattern.sub(replace, value, count=0 if operator == "//" else 1)
        word = self.until("}")
        present = bool(value) if operator[0] == ":" else name in self._variables
        if operator[-1] == "+":
            return word if present else ""
        if operator[-1] == "?" and not present:
            raise Invalid(f"{name}: {word or 'is not set'} (pass it with --build-arg {name}=VALUE)")
        return value if present else word

    def _pattern(self, end: str, value: str) -> re.Pattern[str]:
        """Read a shell pattern up to `end`, and spend what trying it at every position of `value` may cost."""
        pattern = self.until(end, keep_escapes=True)
        if len(pattern) > _MAX_PATTERN:
            raise Invalid(f"a pattern in the Dockerfile is longer than {_MAX_PATTERN} characters")
        comparisons = len(value) * len(pattern) * (len(value) if "*" in pattern else 1)
        self._budget.spend(len(value) + 16 * len(pattern) + comparisons // 128)  # weighted by their time
        return re.compile(_regex(pattern))


def _regex(pattern: str) -> str:
    """Translate a shell pattern with `*` and `?` to a regular expression."""
    runs = [""]
    for token in re.findall(r"\\.|\*+|.", pattern, re.DOTALL):
        if token[0] == "*":
            runs.append("")
        else:
            runs[-1] += "." if token == "?" else re.escape(token[-1])
    return join_with_wildcards(runs)


def _trimmed(value: str, operator: str, pattern: re.Pattern[str]) -> str:
    """Remove the shortest (`#`, `%`) or longest (`##`, `%%`) prefix or suffix that matches the pattern."""
    matches = pattern.fullmatch
    lengths = range(len(value) + 1)
    for length in reversed(lengths) if len(operator) == 2 else lengths:
        if operator[0] == "#" and matches(value, 0, length):
            return value[length:]
        if operator[0] == "%" and matches(value, len(value) - length):
            return value[: len(value) - length]
    return value
