"""Splits a template into tokens."""

import re
from dataclasses import dataclass
from typing import NoReturn

from pyswarm.docker.gotemplate.values import TemplateSyntaxError


@dataclass(frozen=True, slots=True)
class Token:
    kind: str
    text: str
    pos: int


_SPACE = " \t\r\n"


_NUMBER = re.compile(
    r"[+-]?(?:0[xX][0-9a-fA-F_]+|0[oO][0-7_]+|0[bB][01_]+|[0-9][0-9_]*(?:\.[0-9_]*)?(?:[eE][+-]?[0-9]+)?"
    r"|\.[0-9]+(?:[eE][+-]?[0-9]+)?)"
)


_WORD = re.compile(r"[^\W\d]\w*|_\w*")


_KEYWORDS = frozenset(
    ("break", "continue", "block", "define", "else", "end", "if", "range", "template", "with")
)


class Lexer:
    """Splits a template into text and the tokens of its actions."""

    def __init__(self, source: str) -> None:
        self.source = source
        self.tokens: list[Token] = []
        self._run()

    def line(self, pos: int) -> int:
        return self.source.count("\n", 0, pos) + 1

    def fail(self, pos: int, message: str) -> NoReturn:
        error = TemplateSyntaxError(f"template: :{self.line(pos)}: {message}")
        error.line = self.line(pos)
        raise error

    def _run(self) -> None:
        pos, trim = 0, False
        while True:
            start = self.source.find("{{", pos)
            text = self.source[pos:] if start < 0 else self.source[pos:start]
            if trim:
                pos += len(text) - len(text.lstrip(_SPACE))
                text = text.lstrip(_SPACE)
            if start < 0:
                self._text(text, pos)
                self.tokens.append(Token("eof", "", len(self.source)))
                return
            inside = start + 2
            if self.source.startswith("-", inside) and self.source[inside + 1 : inside + 2] in tuple(_SPACE):
                text = text.rstrip(_SPACE)
                inside += 2
            self._text(text, pos)
            pos, trim = self._action(start, inside)

    def _text(self, text: str, pos: int) -> None:
        if text:
            self.tokens.append(Token("text", text, pos))

    def _closing(self, pos: int) -> tuple[int, bool] | None:
        """If a template action (`{{ ... }}`) closes at `pos`, return the index after it and whether the following text
        is trimmed."""
        if self.source.startswith("}}", pos):
            return pos + 2, False
        if self.source[pos : pos + 1] in tuple(_SPACE) and self.source.startswith("-}}", pos + 1):
            return pos + 4, True
        return None

    def _action(self, start: int, pos: int) -> tuple[int, bool]:
        if self.source.startswith("/*", pos):
            return self._comment(pos)
        self.tokens.append(Token("open", "{{", start))
        depth = 0
        while True:
            closing = self._closing(pos)
            if closing is not None:
                if depth:
                    self.fail(pos, "unclosed left paren")
                self.tokens.append(Token("close", "}}", pos))
                return closing
            if pos >= len(self.source):
                self.fail(start, "unclosed action")
            token = self._token(pos)
            depth += {"(": 1, ")": -1}.get(token.kind, 0)
            if depth < 0:
                self.fail(pos, "unexpected right paren")
            self.tokens.append(token)
            pos += len(token.text)

    def _comment(self, pos: int) -> tuple[int, bool]:
        end = self.source.find("*/", pos)
        if end < 0:
            self.fail(pos, "unclosed comment")
        closing = self._closing(end + 2)
        if closing is None:
            self.fail(pos, "comment ends before closing delimiter")
        return closing

    def _token(self, pos: int) -> Token:
        char = self.source[pos]
        if char in _SPACE:
            end = pos + 1
            while self.source[end : end + 1] in tuple(_SPACE) and self._closing(end) is None:
                end += 1
            return Token("space", self.source[pos:end], pos)
        if self.source.startswith(":=", pos):
            return Token("declare", ":=", pos)
        if char in "=|(),":
            return Token(char, char, pos)
        if char in "\"'`":
            return self._quoted(pos, char)
        if char == "." and not self.source[pos + 1 : pos + 2].isdigit():
            return self._dotted(pos)
        if char == "$":
            match = _WORD.match(self.source, pos + 1)
            return Token("variable", "$" + (match.group() if match else ""), pos)
        if char.isdigit() or char in "+-.":
            return self._number(pos)
        match = _WORD.match(self.source, pos)
        if not match:
            self.fail(pos, f"unrecognized character in action: U+{ord(char):04X} {char!r}")
        word = match.group()
        kind = "keyword" if word in _KEYWORDS else "constant" if word in ("true", "false", "nil") else "word"
        return self._terminated(Token(kind, word, pos))

    def _dotted(self, pos: int) -> Token:
        match = _WORD.match(self.source, pos + 1)
        if not match:
            return self._terminated(Token("dot", ".", pos))
        return self._terminated(Token("field", "." + match.group(), pos))

    def _number(self, pos: int) -> Token:
        match = _NUMBER.match(self.source, pos)
        if not match or self.source[match.end() : match.end() + 1].isalnum():
            bad = self.source[pos : (match.end() if match else pos) + 1]
            self.fail(pos, f'bad number syntax: "{bad}"')
        return Token("number", match.group(), pos)

    def _quoted(self, pos: int, quote: str) -> Token:
        names = {'"': "quoted string", "'": "character constant", "`": "raw quoted string"}
        end = pos + 1
        while True:
            char = self.source[end : end + 1]
            if not char or (char == "\n" and quote != "`"):
                self.fail(pos, f"unterminated {names[quote]}")
            if char == quote:
                kind = "char" if quote == "'" else "string"
                return Token(kind, self.source[pos : end + 1], pos)
            end += 2 if char == "\\" and quote != "`" else 1

    def _terminated(self, token: Token) -> Token:
        end = token.pos + len(token.text)
        after = self.source[end : end + 1]
        if after and after not in " \t\r\n.,|:()=" and not self.source.startswith("}}", end):
            self.fail(end, f"bad character U+{ord(after):04X} {after!r}")
        return token
