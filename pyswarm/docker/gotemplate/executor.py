"""Executes a parsed template against data."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NoReturn

from pyswarm.docker.gotemplate.functions import FUNCTIONS, LONGEST, STANDARD, CallError
from pyswarm.docker.gotemplate.parser import Parser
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
from pyswarm.docker.gotemplate.values import (
    NO_VALUE,
    Struct,
    TemplateError,
    Value,
    go_type_of,
    pairs,
    printed,
    truth,
)


class _Break(Exception):
    pass


class _Continue(Exception):
    pass


_NOTHING = object()
Scope = list[tuple[str, Value]]
"""Variables and their values, the innermost last."""


STEPS = 200_000
_TOO_DEEP = "template: the expressions are nested too deeply: simplify the template"


class Allowance:
    """The remaining budget for executing a user's templates: a number of evaluation steps, and a number of characters
    to process. The budget keeps a template from tying up the daemon that executes it."""

    def __init__(self) -> None:
        self._steps = STEPS
        self._characters = LONGEST

    def spend(self, values: Sequence[Value]) -> None:
        """Deduct one evaluation step, and the total length of these values, from the budget. Raises TemplateError when
        the budget is used up.
        """
        self._steps -= 1
        for value in values:
            self._characters -= _size(value)
            if self._characters < 0:
                break
        if self._steps < 0:
            raise TemplateError(
                f"template: execution was stopped after {STEPS:,} evaluation steps: use fewer or shorter "
                "`range` loops"
            )
        if self._characters < 0:
            raise TemplateError(
                f"template: execution was stopped after processing {LONGEST:,} characters: make the template "
                "produce less text"
            )


def _size(value: Value) -> int:
    """Return the number of characters in a value. Each element of a list or map counts as 32 more, for its time."""
    if isinstance(value, str):
        return len(value)
    if isinstance(value, Mapping):
        return sum(32 + _size(key) + _size(each) for key, each in value.items())
    return 32 * len(value) + sum(map(_size, value)) if isinstance(value, (list, tuple)) else 0


class Template:
    """A parsed template; parse once, execute per row."""

    def __init__(
        self,
        source: str,
        *,
        strict: bool = False,
        functions: Mapping[str, Callable[..., Value]] | None = None,
    ) -> None:
        """With `strict`, a missing map key is an error, as in `docker inspect`, instead of `<no value>`."""
        self.source = source
        self.strict = strict
        self.functions = FUNCTIONS if functions is None else {**FUNCTIONS, **functions}
        parser = Parser(source, frozenset((*self.functions, *STANDARD, "and", "or")))
        try:
            self.root = parser.parse()
        except RecursionError:
            raise TemplateError(_TOO_DEEP) from None
        self.templates = parser.templates

    def execute(self, data: Value, allowance: Allowance | None = None) -> str:
        """Render the template for `data`. Raises TemplateError."""
        try:
            return _Executor(self, allowance).run(data)
        except RecursionError:
            raise TemplateError(_TOO_DEEP) from None


def render(source: str, data: Value, *, strict: bool = False) -> str:
    """Parse `source` and render it for `data`."""
    return Template(source, strict=strict).execute(data)


class _Executor:
    def __init__(self, template: Template, allowance: Allowance | None) -> None:
        self.template = template
        self.allowance = allowance
        self.out: list[str] = []
        self.depth = 0

    def run(self, data: Value) -> str:
        self._walk_all(self.template.root, data, [("$", data)])
        return "".join(self.out)

    def _step(self, *values: Value) -> None:
        if self.allowance is not None:
            self.allowance.spend(values)

    def _write(self, text: str) -> None:
        self._step(text)
        self.out.append(text)

    def _fail(self, node: Node, message: str) -> NoReturn:
        before = self.template.source[: node.pos]
        line, column = before.count("\n") + 1, node.pos - (before.rfind("\n") + 1)
        text = node.text if len(node.text) <= 20 else node.text[:20] + "..."
        raise TemplateError(f'template: :{line}:{column}: executing "" at <{text}>: {message}')

    # --------------------------------------------------------------------------------------- statements

    def _walk_all(self, nodes: Sequence[Node], dot: Value, scope: Scope) -> None:
        self._step()
        for node in nodes:
            self._walk(node, dot, scope)

    def _walk(self, node: Node, dot: Value, scope: Scope) -> None:
        if isinstance(node, Text):
            self._write(node.text)
        elif isinstance(node, Action):
            value = self._pipe(node.pipe, dot, scope)
            if not node.pipe.declared:
                self._write(printed(value))
        elif isinstance(node, Branch):
            mark = len(scope)
            (self._range if node.kind == "range" else self._if_with)(node, dot, scope)
            del scope[mark:]
        elif isinstance(node, Call):
            self._call(node, dot, scope)
        elif isinstance(node, Jump):
            raise _Break if node.text == "break" else _Continue

    def _if_with(self, node: Branch, dot: Value, scope: Scope) -> None:
        value = self._pipe(node.pipe, dot, scope)
        inner = value if node.kind == "with" else dot
        if truth(value):
            self._walk_all(node.body, inner, scope)
        else:
            self._walk_all(node.other, dot, scope)

    def _range(self, node: Branch, dot: Value, scope: Scope) -> None:
        value = self._pipe(node.pipe, dot, scope, declare=False)
        mark, some = len(scope), False
        for key, item in self._items(node, value):
            some = True
            names = node.pipe.declared
            for name, each in zip(names, (item,) if len(names) == 1 else (key, item), strict=False):
                _set(scope, name, each, node.pipe.assign)
            try:
                self._walk_all(node.body, item, scope)
            except _Continue:
                pass
            except _Break:
                break
            finally:
                del scope[mark:]
        if not some:
            self._walk_all(node.other, dot, scope)

    def _items(self, node: Branch, value: Value) -> Iterator[tuple[Value, Value]]:
        if isinstance(value, Mapping) and not isinstance(value, Struct):
            self._step(list(value))  # the keys are sorted
            return iter(pairs(value))
        if isinstance(value, (list, tuple)):
            return iter(enumerate(value))
        if isinstance(value, int) and not isinstance(value, bool):
            return iter((number, number) for number in range(value))
        if value is None or value is NO_VALUE:
            return iter(())
        first = node.pipe.commands[-1].args[0] if node.pipe.commands else node
        return self._fail(first, f"range can't iterate over {printed(value)}")

    def _call(self, node: Call, dot: Value, scope: Scope) -> None:
        body = self.template.templates.get(node.name)
        if body is None:
            self._fail(node, f'template "{node.name}" not defined')
        if self.depth >= 100:
            self._fail(node, "exceeded maximum template depth (100)")
        inner = self._pipe(node.pipe, dot, scope) if node.pipe else None
        self.depth += 1
        self._walk_all(body, inner, [("$", inner)])
        self.depth -= 1

    # --------------------------------------------------------------------------------------- expressions

    def _pipe(self, pipe: Pipe, dot: Value, scope: Scope, declare: bool = True) -> Value:
        value: Value = _NOTHING
        for command in pipe.commands:
            value = self._command(command, value, dot, scope)
        for name in pipe.declared if declare else ():
            _set(scope, name, value, pipe.assign)
        return value

    def _command(self, command: Command, final: Value, dot: Value, scope: Scope) -> Value:
        self._step(command.text)  # the work grows with the number of arguments and fields
        first, rest = command.args[0], command.args[1:]
        if isinstance(first, Function):
            return self._function(command, first, rest, final, dot, scope)
        if isinstance(first, (Field, Chain, Variable)):
            return self._access(first, rest, final, dot, scope)
        if rest or final is not _NOTHING:
            self._fail(first, f"can't give argument to non-function {first.text}")
        if isinstance(first, Nil):
            self._fail(first, "nil is not a command")
        return self._argument(first, dot, scope)

    def _argument(self, node: Node, dot: Value, scope: Scope) -> Value:
        if isinstance(node, Literal):
            return node.value
        if isinstance(node, Dot):
            return dot
        if isinstance(node, Nil):
            return None
        if isinstance(node, Pipe):
            return self._pipe(node, dot, scope)
        if isinstance(node, Function):
            return self._function(node, node, [], _NOTHING, dot, scope)
        return self._access(node, [], _NOTHING, dot, scope)

    def _access(self, node: Node, args: list[Node], final: Value, dot: Value, scope: Scope) -> Value:
        """Evaluate an expression such as `.A.B`, `$x.A` or `(pipeline).A`. If the last name in it is a method, call
        that method with `args`."""
        if isinstance(node, Field):
            value, names = dot, node.names
        elif isinstance(node, Variable):
            value, names = self._variable(node, scope), node.names
        else:
            assert isinstance(node, Chain)
            if isinstance(node.base, Nil):
                self._fail(node, "indirection through explicit nil in " + node.text)
            value, names = self._argument(node.base, dot, scope), node.names
        for name in names[:-1]:
            value = self._called(node, name, self._field(node, value, name), [])
        given = [self._argument(arg, dot, scope) for arg in args]
        if final is not _NOTHING:
            given.append(final)
        if not names:
            if given:
                self._fail(node, f"can't give argument to non-function {node.text}")
            return value
        return self._called(node, names[-1], self._field(node, value, names[-1]), given)

    def _variable(self, node: Variable, scope: Scope) -> Value:
        for name, value in reversed(scope):
            if name == node.name:
                return value
        return self._fail(node, f"undefined variable: {node.name}")  # its declaration was not executed

    def _called(self, node: Node, name: str, value: Value, args: list[Value]) -> Value:
        if callable(value):
            try:
                return value(*args)
            except TypeError:
                self._fail(node, f"wrong number of args for {name}: got {len(args)}")
        if args:
            self._fail(node, f"wrong number of args for {name}: want 0 got {len(args)}")
        return value

    def _field(self, node: Node, value: Value, name: str) -> Value:
        if isinstance(value, Struct):
            if name in value:
                return value[name]
            if name in value.zero:
                return value.zero[name]
            if self.template.strict:
                self._fail(node, f'map has no entry for key "{name}"')
            self._fail(node, f"can't evaluate field {name} in type {value.go_type}")
        if isinstance(value, Mapping):
            if name in value:
                return value[name]
            if self.template.strict:
                self._fail(node, f'map has no entry for key "{name}"')
            return NO_VALUE
        if value is None or value is NO_VALUE:
            if self.template.strict:
                self._fail(node, f'nil data; no entry for key "{name}"')
            self._fail(node, f"nil pointer evaluating interface {{}}.{name}")
        return self._fail(node, f"can't evaluate field {name} in type {go_type_of(value)}")

    def _function(
        self, node: Node, function: Node, args: list[Node], final: Value, dot: Value, scope: Scope
    ) -> Value:
        name = function.text
        if name in ("and", "or") and name not in self.template.functions:
            return self._shortcut(node, name == "and", args, final, dot, scope)
        given = [self._argument(arg, dot, scope) for arg in args]
        if final is not _NOTHING:
            given.append(final)
        self._step(*given)
        try:
            result = (self.template.functions.get(name) or STANDARD[name])(*given)
        except (CallError, ValueError, OverflowError) as error:
            self._fail(node, f"error calling {name}: {error}")
        except TypeError:
            self._fail(function, f"wrong number or type of args for {name}: got {len(given)}")
        self._step(result)
        return result

    def _shortcut(
        self, node: Node, conjunction: bool, args: list[Node], final: Value, dot: Value, scope: Scope
    ) -> Value:
        """Evaluate the template function `and` or `or` with short-circuiting: `and` stops at the first empty argument,
        and `or` at the first non-empty one."""
        value: Value = _NOTHING
        for arg in args:
            value = self._argument(arg, dot, scope)
            if truth(value) != conjunction:
                return value
        if final is not _NOTHING:
            return final
        if value is _NOTHING:
            name = "and" if conjunction else "or"
            self._fail(node, f"wrong number of args for {name}: want at least 1 got 0")
        return value


def _set(scope: Scope, name: str, value: Value, assign: bool) -> None:
    """Set a variable: `=` assigns to the innermost variable of that name, and `:=` declares a new one."""
    if not assign:
        scope.append((name, value))
        return
    for index in range(len(scope) - 1, -1, -1):
        if scope[index][0] == name:
            scope[index] = (name, value)
            return
