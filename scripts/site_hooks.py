"""MkDocs hooks that build the site from Markdown whose links are written for the repository.

Pages outside docs/ join the site, and links to other files of the repository lead to the forge.
"""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[1]
MERMAID = "assets/mermaid.js"
DIAGRAM = '<pre class="mermaid"><code>'
DIAGRAM_STYLE = '%%{init: {"theme": "default", "look": "classic"}}%%\n'
"""The site's colors apply only to this style. Mermaid's usual one keeps light backgrounds in the dark scheme."""
# The site's files from outside docs/, by their path in the site.
OUTSIDE_DOCS = {
    "overview.md": "README.md",
    "changelog.md": "CHANGELOG.md",
    "contributing/how-to-contribute.md": "CONTRIBUTING.md",
    "contributing/security-policy.md": "SECURITY.md",
    MERMAID: ".venv/javascript/node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js",
}
# Search puts the pages for users before these.
RANKED_LOW = ("adr/", "contributing/", "changelog.md")
# Its answers are sections, which the theme ranks below pages.
RANKED_HIGH = "how-do-i.md"
TABLE_CELL = re.compile(r"<td.*?</td>")
RELATIVE_LINK = re.compile(r"(?<=\]\()[^):#\s]+(?=[)#])")


def on_files(files: Files, config: MkDocsConfig) -> None:
    for site_path, source in OUTSIDE_DOCS.items():
        files.append(File.generated(config, site_path, abs_src_path=str(ROOT / source)))


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    if page.file.src_uri.startswith(RANKED_LOW):
        page.meta["search"] = {"boost": 0.1}
    elif page.file.src_uri == RANKED_HIGH:
        page.meta["search"] = {"boost": 2}
    return translate_links(markdown, page, config, files)


def translate_links(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    """Translate the page's relative links. A broken link stays as it is, for MkDocs to report."""
    site_paths = {file.abs_src_path: file.src_uri for file in files}
    repository = f"{config.extra['repository']}/blob/main" if config.extra["repository"] else ROOT.as_uri()

    def translate(link: re.Match[str]) -> str:
        target = (Path(page.file.abs_src_path).parent / link[0]).resolve()
        if site_path := site_paths.get(str(target)):
            return posixpath.relpath(site_path, Path(page.file.src_uri).parent)
        return f"{repository}/{target.relative_to(ROOT)}" if target.exists() else link[0]

    return RELATIVE_LINK.sub(translate, markdown)


def on_page_content(html: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    # Forges need `\|` in a table even within code, where Python-Markdown keeps the backslash.
    html = TABLE_CELL.sub(lambda cell: cell[0].replace(r"\|", "|"), html)
    if DIAGRAM not in html:
        return html
    html = html.replace(DIAGRAM, DIAGRAM + DIAGRAM_STYLE)
    # Without our copy of Mermaid, the theme would fetch it from a CDN.
    return f'{html}<script src="{files.src_uris[MERMAID].url_relative_to(page.file)}"></script>'
