"""Parses tokens into a tree, with Go's error messages."""

import re
from collections.abc import Callable, Mapping
from typing import NoReturn

from pyswarm.docker.gotemplate.lexer import Lexer, Token
from pyswarm.docker.gotemplate.tree import (
    Action,
    Branch,
    Call,
    Chain,
    Command,
    Dot,
    Field,
    Function,
    Jump,
    Literal,
    Nil,
    Node,
    Pipe,
    Text,
    Variable,
)

MAX_VARIABLES = 250
"""The most variables in scope at once. Each use of a variable searches them."""


class Parser:
    """A recursive descent parser, modeled on Go's text/template/parse."""

    def __init__(self, source: str, functions: frozenset[str]) -> None:
        self.lexer = Lexer(source)
        self.tokens = self.lexer.tokens
        self.at = 0
        self.functions = functions
        self.variables = ["$"]
        self.loops = 0
        self.templates: dict[str, list[Node]] = {}

    def parse(self) -> list[Node]:
        nodes, end = self._list(top=True)
        if end is not None:
            self.fail(f"unexpected {end.text}")
        return nodes

    def fail(self, message: str) -> NoReturn:
        pos = self.tokens[min(self.at, len(self.tokens) - 1)].pos
        self.lexer.fail(pos, message)

    def _peek(self) -> Token:
        return self.tokens[self.at]

    def _next(self) -> Token:
        token = self.tokens[self.at]
        self.at = min(self.at + 1, len(self.tokens) - 1)
        return token

    def _skip_space(self) -> Token:
        while self._peek().kind == "space":
            self._next()
        return self._peek()

    def _list(self, top: bool = False) -> tuple[list[Node], Node | None]:
        """Parse nodes up to `{{end}}` or `{{else}}`, and return them with that terminator (None at the end of
        input)."""
        nodes: list[Node] = []
        while True:
            token = self._next()
            if token.kind == "eof":
                if not top:
                    self.fail("unexpected EOF")
                return nodes, None
            if token.kind == "text":
                nodes.append(Text(token.pos, token.text))
                continue
            stop = self._action(token, nodes)
            if stop is not None:
                return nodes, stop

    def _action(self, opening: Token, nodes: list[Node]) -> Node | None:
        word = self._skip_space()
        if word.kind != "keyword":
            nodes.append(self._plain(opening))
            return None
        self._next()
        if word.text == "end":
            self._close("end")
            return Node(word.pos, "{{end}}")
        if word.text == "else":
            return self._else(word)
        if word.text in ("if", "range", "with"):
            nodes.append(self._branch(word.text, word.pos))
        elif word.text in ("break", "continue"):
            nodes.append(self._jump(word))
        elif word.text == "define":
            self._define()
        else:
            nodes.append(self._template(word.text))
        return None

    def _plain(self, opening: Token) -> Node:
        pipe = self._pipeline("command", "close")
        return Action(pipe.pos if pipe.commands else opening.pos, "{{" + pipe.text + "}}", pipe)

    def _close(self, context: str) -> None:
        token = self._skip_space()
        if token.kind != "close":
            self.fail(f"unexpected {_shown(token)} in {context}")
        self._next()

    def _else(self, word: Token) -> Node:
        token = self._skip_space()
        if token.kind == "keyword" and token.text in ("if", "with"):
            self._next()
            return Branch(token.pos, "{{else}}", token.text, Pipe(token.pos, "", []), [], [])
        self._close("else")
        return Node(word.pos, "{{else}}")

    def _branch(self, kind: str, pos: int) -> Branch:
        scope = len(self.variables)
        pipe = self._pipeline(kind, "close")
        self.loops += kind == "range"
        body, stop = self._list()
        self.loops -= kind == "range"
        other: list[Node] = []
        if isinstance(stop, Branch):
            if stop.kind != kind:
                self.fail(f"unexpected <{stop.kind}> in else")
            other = [self._branch(stop.kind, stop.pos)]
        elif stop is not None and stop.text == "{{else}}":
            other, stop = self._list()
            if stop is None or stop.text != "{{end}}":
                self.fail(f"expected end; found {stop.text if stop else 'EOF'}")
        del self.variables[scope:]
        return Branch(pos, f"{{{{{kind} {pipe.text}}}}}", kind, pipe, body, other)

    def _jump(self, word: Token) -> Node:
        if not self.loops:
            self.fail(f"{{{{{word.text}}}}} outside {{{{range}}}}")
        self._close(f"{{{{{word.text}}}}}")
        return Jump(word.pos, word.text)

    def _name(self, context: str) -> str:
        token = self._skip_space()
        if token.kind != "string":
            self.fail(f"unexpected {_shown(token)} in {context}")
        return self._parse_token(token, Parser.string).value

    def _body(self) -> tuple[list[Node], Node | None]:
        """Parse the body of a named template, which sees neither the variables nor the loops around it."""
        outer = self.variables, self.loops
        self.variables, self.loops = ["$"], 0
        body = self._list()
        self.variables, self.loops = outer
        return body

    def _define(self) -> None:
        name = self._name("define clause")
        self._close("define clause")
        body, stop = self._body()
        if stop is None or stop.text != "{{end}}":
            self.fail("unexpected {{else}} in define clause")
        self.templates[name] = body

    def _template(self, kind: str) -> Node:
        context = "template clause" if kind == "template" else "block clause"
        pos = self._skip_space().pos
        name = self._name(context)
        pipe: Pipe | None = None
        if self._skip_space().kind == "close":
            self._next()
        else:
            pipe = self._pipeline(context, "close")
        if kind == "block":
            self.templates[name], _ = self._body()
        shown = f'{{{{template "{name}"' + (f" {pipe.text}" if pipe else "") + "}}"
        return Call(pos, shown, name, pipe)

    # ------------------------------------------------------------------------------------------ pipelines

    def _pipeline(self, context: str, end: str) -> Pipe:
        first = self._skip_space()
        declared, assign = self._declaration(context)
        pipe = Pipe(first.pos, "", [], declared, assign)
        while True:
            token = self._skip_space()
            if token.kind == end:
                self._check(pipe, context)
                self._next()
                names = ", ".join(declared) + (" = " if assign else " := ") if declared else ""
                pipe.text = names + " | ".join(command.text for command in pipe.commands)
                self.variables.extend(name for name in declared if not assign)
                if len(self.variables) > MAX_VARIABLES:
                    self.fail(f"more than {MAX_VARIABLES} variables are in scope: reuse one with `=`")
                return pipe
            if token.kind in ("=", "declare", ",", "|", "close", ")", "eof", "open"):
                self.fail(f"unexpected {_shown(token)} in {context}")
            pipe.commands.append(self._command())

    def _declaration(self, context: str) -> tuple[list[str], bool]:
        """Parse `$x := `, `$x = ` or `$i, $e := ` at the start of a pipeline."""
        start, names = self.at, list[str]()
        while self._skip_space().kind == "variable":
            names.append(self._next().text)
            token = self._skip_space()
            if token.kind in ("declare", "="):
                assign = self._next().kind == "="
                for name in names if assign else ():
                    self._known(name)
                return names, assign
            if token.kind == "," and context == "range" and len(names) < 2:
                self._next()
                continue
            break
        self.at = start
        return [], False

    def _check(self, pipe: Pipe, context: str) -> None:
        if not pipe.commands:
            self.fail(f"missing value for {context}")
        for number, command in enumerate(pipe.commands[1:], start=2):
            if isinstance(command.args[0], (Literal, Dot, Nil)):
                self.fail(f"non executable command in pipeline stage {number}")

    def _command(self) -> Command:
        pos = self._peek().pos
        args: list[Node] = []
        while True:
            self._skip_space()
            operand = self._operand()
            if operand is not None:
                args.append(operand)
            token = self._peek()
            if token.kind == "space":
                self._next()
                if operand is not None:
                    continue
                token = self._peek()
            if token.kind in ("close", ")"):
                break
            if token.kind == "|":
                self._next()
                break
            self.fail(f"unexpected {_shown(token)} in operand")
        if not args:
            self.fail("empty command")
        return Command(pos, " ".join(_argument(arg) for arg in args), args)

    def _operand(self) -> Node | None:
        node = self._term()
        if node is None or self._peek().kind != "field":
            return node
        pos, names = self._peek().pos, list[str]()
        while self._peek().kind == "field":
            names.append(self._next().text[1:])
        suffix = "".join("." + name for name in names)
        if isinstance(node, Field):
            return Field(pos, node.text + suffix, node.names + names)
        if isinstance(node, Variable):
            return Variable(pos, node.text + suffix, node.name, node.names + names)
        if isinstance(node, (Literal, Nil, Dot)):
            self.fail(f"unexpected . after term {node.text!r}".replace("'", '"'))
        return Chain(pos, _argument(node) + suffix, node, names)

    def _term(self) -> Node | None:
        token = self._peek()
        make = _TERMS.get(token.kind)
        return None if make is None else self._parse_token(token, make)

    def _parse_token[N: Node](self, token: Token, make: Callable[[Parser, Token], N]) -> N:
        self._next()
        try:
            return make(self, token)
        except ValueError, OverflowError:  # an invalid literal
            self.fail(
                f"malformed {'character constant' if token.kind == 'char' else token.kind}: {token.text}"
            )

    def word(self, token: Token) -> Node:
        if token.text not in self.functions:
            self.at -= 1
            self.fail(f'function "{token.text}" not defined')
        return Function(token.pos, token.text)

    def constant(self, token: Token) -> Node:
        if token.text == "nil":
            return Nil(token.pos, "nil")
        return Literal(token.pos, token.text, token.text == "true")

    def dot(self, token: Token) -> Node:
        return Dot(token.pos, ".")

    def field(self, token: Token) -> Node:
        return Field(token.pos, token.text, [token.text[1:]])

    def number(self, token: Token) -> Node:
        return Literal(token.pos, token.text, _number(token.text))

    def char(self, token: Token) -> Node:
        (character,) = _unquote(token.text)
        return Literal(token.pos, token.text, ord(character))

    def string(self, token: Token) -> Literal:
        return Literal(token.pos, token.text, _unquote(token.text))

    def variable(self, token: Token) -> Node:
        self._known(token.text)
        return Variable(token.pos, token.text, token.text, [])

    def _known(self, name: str) -> None:
        if name not in self.variables:
            self.at -= 1
            self.fail(f'undefined variable "{name}"')

    def parens(self, token: Token) -> Node:
        del token
        return self._pipeline("parenthesized pipeline", ")")


_TERMS: Mapping[str, Callable[[Parser, Token], Node]] = {
    "word": Parser.word,
    "dot": Parser.dot,
    "constant": Parser.constant,
    "field": Parser.field,
    "variable": Parser.variable,
    "number": Parser.number,
    "char": Parser.char,
    "string": Parser.string,
    "(": Parser.parens,
}


def _argument(node: Node) -> str:
    return f"({node.text})" if isinstance(node, Pipe) else node.text


def _shown(token: Token) -> str:
    if token.kind == "eof":
        return "EOF"
    if token.kind == "keyword":
        return f"<{token.text}>"
    return '"' + token.text.replace('"', '\\"') + '"'


def _number(text: str) -> int | float:
    plain = text.replace("_", "")
    try:
        number = int(plain, 8 if re.fullmatch(r"[+-]?0[0-7]+", plain) else 0)
    except ValueError:
        return float(plain)
    if number.bit_length() > 64:
        raise OverflowError
    return number


_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "a": "\a", "b": "\b", "f": "\f", "v": "\v"}


def _unquote(text: str) -> str:
    if text[0] == "`":
        return text[1:-1]

    def replace(match: re.Match[str]) -> str:
        escape = match.group(1)
        if escape[0] in "xuU":
            character = chr(int(escape[1:], 16))
            if "\ud800" <= character <= "\udfff":  # Go refuses surrogates, and UTF-8 cannot hold them
                raise ValueError
            return character
        if escape[0].isdigit():
            return chr(int(escape, 8))
        return _ESCAPES.get(escape, escape)

    return re.sub(r"\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-7]{3}|.)", replace, text[1:-1])
