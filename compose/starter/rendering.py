"""Fills the templates with a plan."""

import json
import re
import shlex
from collections.abc import Sequence

import jinja2
import yaml

from compose.starter.own_dockerfile import OwnDockerfile
from compose.starter.plan import Plan
from compose.starter.rows import Store

_IMAGES_WITH_BASH = (
    r"(debian|ubuntu|ruby|python|node|golang|php|elixir|rust|nginx|httpd|eclipse-temurin)(:|@|$)"
)


def render_dockerfile(plan: Plan) -> str:
    assert not isinstance(plan.dockerfile, OwnDockerfile)
    return _render(
        f"{plan.dockerfile.template}.Dockerfile", plan, image=plan.dockerfile, build=plan.dockerfile.build
    )


def render_compose_file(plan: Plan) -> str:
    own = plan.dockerfile if isinstance(plan.dockerfile, OwnDockerfile) else None
    return _render("compose.yml", plan, own=own, Store=Store, probe=_choose_probe(plan))


def render_ignore_file(plan: Plan) -> str:
    return _render("dockerignore", plan)


def _choose_probe(plan: Plan) -> str | None:
    """Return the program with which a health check sends its request. None if the image may have none."""
    image = plan.dockerfile
    if not isinstance(image, OwnDockerfile):
        return "wget" if image.site else {"go": "bash"}.get(image.template, image.template)
    if image.has_health_check:
        return None
    base = image.base.removeprefix("docker.io/").removeprefix("library/")
    if re.search("alpine|busybox", base):
        return "wget"
    return "bash" if re.match(_IMAGES_WITH_BASH, base) else None


def _render(template: str, plan: Plan, **values: object) -> str:
    environment = jinja2.Environment(
        loader=jinja2.PackageLoader("compose.starter"),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    filters = {"exec_form": json.dumps, "shell": shlex.quote, "yaml": _to_yaml, "literal": _without_variables}
    environment.filters.update(filters)  # pyright: ignore[reportArgumentType, reportCallIssue]  # typed as Jinja's own
    return environment.get_template(f"{template}.j2").render(plan=plan, **values)


def _to_yaml(value: str | Sequence[str]) -> str:
    """Return a value on one line, with quotes only where YAML needs them."""
    is_text = isinstance(value, str)
    text = yaml.safe_dump(value, default_flow_style=not is_text, width=2**31, allow_unicode=True)
    return text.removesuffix("...\n").strip()


def _without_variables(words: Sequence[str]) -> list[str]:
    """Keep Compose from interpolating the `$` of a command or a path."""
    return [word.replace("$", "$$") for word in words]
