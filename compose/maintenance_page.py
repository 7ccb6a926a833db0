"""Reads the page that the top-level `x-pyswarm.maintenance_page` names."""

from compose import model
from compose.errors import Report
from compose.project import Project
from compose.tree import below, place
from pyswarm.errors import Invalid
from pyswarm.plumbing import user_text
from pyswarm.rules.domains.maintenance_page import find_page_problem

_PATH = ("x-pyswarm", "maintenance_page")


def read_page(project: Project, report: Report) -> str:
    """Return the stack's own page, or "" if it has none or the page is reported as invalid."""
    node = below(project.tree, *_PATH)
    if node is None or node.value is None:
        return ""
    known_problems = len(report.problems)
    node = model.PyswarmProject.shape.fields["maintenance_page"].read(node, ".".join(_PATH), report)
    if len(report.problems) > known_problems or not node.text():
        return ""
    try:
        return _load(project, node.text())
    except Invalid as error:
        report.error(str(error), *place(project.tree, *_PATH))
        return ""


def _load(project: Project, config: str) -> str:
    if config not in project.configs:
        raise Invalid(f'undefined config "{config}": declare the page\'s file under the top-level "configs"')
    if project.configs[config].external:
        raise Invalid(f'config "{config}" is external: give it a "file" or "content"')
    content = project.contents["config", config]
    if content.missing or not content.data:
        raise Invalid(content.missing or f'config "{config}" is empty')
    page = user_text.decode(content.data, f'config "{config}"')
    if problem := find_page_problem(page):
        raise Invalid(problem)
    return page
