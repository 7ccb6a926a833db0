"""Reads the dependencies and scripts that a project declares."""

import json
import posixpath
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pydantic import BaseModel, Field, ValidationError

from compose.starter.source_tree import Evidence, SourceTree
from pyswarm.errors import Invalid

REQUIREMENTS = ("requirements.txt", "requirements/production.txt", "requirements/prod.txt")
_REQUIREMENT = re.compile(r"\s*(?P<name>[A-Za-z0-9][\w.-]*)\s*(\[(?P<extras>[^]]*)])?")


@dataclass(frozen=True, slots=True)
class Package:
    name: str
    """A Python package's extra counts as a further package, such as `celery[redis]`."""
    declared: Evidence
    is_for_development: bool = False


@dataclass(frozen=True, slots=True)
class Manifest:
    packages: Sequence[Package] = ()
    scripts: Mapping[str, str] = field(default_factory=dict[str, str])


class _PackageJson(BaseModel):
    dependencies: dict[str, object] = {}
    development: dict[str, object] = Field({}, alias="devDependencies")
    scripts: dict[str, object] = {}


class _Project(BaseModel):
    dependencies: list[str] = []


class _PoetryPackage(BaseModel):
    extras: list[str] = []


class _Poetry(BaseModel):
    dependencies: dict[str, _PoetryPackage | str | list[object]] = {}


class _Tools(BaseModel):
    poetry: _Poetry = _Poetry()


class _Pyproject(BaseModel):
    project: _Project = _Project()
    tool: _Tools = _Tools()


def read_package_json(tree: SourceTree) -> Manifest:
    content, place = _parse(tree, "package.json", _PackageJson), Evidence("package.json")
    packages = [Package(name, place) for name in content.dependencies]
    packages += [Package(name, place, is_for_development=True) for name in content.development]
    return Manifest(packages, {name: text for name, text in content.scripts.items() if isinstance(text, str)})


def read_python_manifests(tree: SourceTree) -> Manifest:
    content = _parse(tree, "pyproject.toml", _Pyproject)
    declared = list(content.project.dependencies)
    for name, options in content.tool.poetry.dependencies.items():
        declared.append(
            f"{name}[{','.join(options.extras)}]" if isinstance(options, _PoetryPackage) else name
        )
    packages = [package for text in declared for package in _split(text, Evidence("pyproject.toml"))]
    if file := next(filter(tree.has, REQUIREMENTS), None):
        packages += _read_requirements(tree, file)
    return Manifest(packages)


def read_lines(file: str, pattern: str, tree: SourceTree) -> Manifest:
    """Read a manifest that has a line for each package. The pattern's group `name` is the package's name."""
    return Manifest([Package(place.groups["name"], place) for place in tree.search([file], pattern)])


def _read_requirements(tree: SourceTree, first_file: str) -> Iterator[Package]:
    files = [first_file]
    for file in files:  # it grows by the included files
        for number, line in enumerate(tree.read(file).splitlines(), 1):
            if included := re.match(r"\s*(?:-r|--requirement)[ =]*(\S+)", line):
                path = posixpath.normpath(posixpath.join(posixpath.dirname(file), included[1]))
                files += [] if path in files else [path]
            yield from _split(line, Evidence(file, number))


def _split(requirement: str, place: Evidence) -> list[Package]:
    if not (match := _REQUIREMENT.match(requirement)):
        return []
    name = re.sub(r"[-_.]+", "-", match["name"]).lower()
    extras = re.findall(r"[\w-]+", match["extras"] or "")
    return [Package(name, place), *(Package(f"{name}[{extra}]", place) for extra in extras)]


def _parse[T: BaseModel](tree: SourceTree, file: str, model: type[T]) -> T:
    loads = json.loads if file.endswith(".json") else tomllib.loads
    try:
        return model.model_validate(loads(tree.read(file)))
    except ValidationError as error:
        first = error.errors()[0]
        raise Invalid(f"{file}: {'.'.join(map(str, first['loc'])) or 'content'}: {first['msg']}") from None
    except (ValueError, RecursionError) as error:
        raise Invalid(f"{file} cannot be read: {error}") from None
