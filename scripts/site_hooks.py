"""MkDocs hooks that build the site from pages that are written to be read in the repository.

The site has the repository's layout, so that relative links also reach the pages outside docs/ and the source files.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import Final

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

INDEX: Final = "docs/README.md"
OTHER_PAGES: Final = ("*.md", "ansible/*.md", "bench/*.md", "sdk/*.md", "tests/*.md", "examples/*/*.md")
LINK: Final = re.compile(r"\[(?P<text>[^][]*)\]\((?P<path>[\w./-]+)\)")  # relative, and without an anchor
TABLE_CELL: Final = re.compile(r"<td>.*</td>")


def on_config(config: MkDocsConfig) -> None:
    """Make a menu from the index's sections. A page in docs/ that the index does not list fails the build."""
    root = Path(config.docs_dir).parent
    config.nav = [{"Home": "README.md"}, {"Contents": INDEX}]
    for section in (root / INDEX).read_text().split("\n## ")[1:]:
        title, *lines = section.splitlines()
        entries: list[object] = []
        for link in LINK.finditer("\n".join(line for line in lines if line.startswith(("|", "- ")))):
            path = _resolve(INDEX, link["path"])
            directory_pages = [page.relative_to(root).as_posix() for page in sorted((root / path).glob("*.md"))]
            entries.append({link["text"]: directory_pages or path})
        config.nav.append({title: entries})


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Name each file by its path in the repository, and add the pages outside docs/."""
    root = Path(config.docs_dir).parent

    def site_file(path: str, inclusion: InclusionLevel) -> File:
        return File(path, str(root), config.site_dir, config.use_directory_urls, inclusion=inclusion)

    theme = [file for file in files if file.src_dir != config.docs_dir]
    manual = [site_file(f"docs/{file.src_uri}", file.inclusion) for file in files if file.src_dir == config.docs_dir]
    other_paths = [page.relative_to(root).as_posix() for pattern in OTHER_PAGES for page in root.glob(pattern)]
    return Files([*theme, *manual, *(site_file(path, InclusionLevel.NOT_IN_NAV) for path in other_paths)])


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    """Publish linked source files as text. A site has no directory listings, so such a link becomes its path."""
    root = Path(config.docs_dir).parent

    def rewrite(link: re.Match[str]) -> str:
        path = _resolve(page.file.src_uri, link["path"])
        if path in files.src_uris or path.startswith("..") or not (root / path).exists():
            return link[0]  # MkDocs reports it if it is broken
        if (root / path).is_dir():
            return f"`{path}`" if link["text"] == path else f"{link['text']} (`{path}`)"
        if f"{path}.txt" not in files.src_uris:
            content = (root / path).read_text().encode("utf-8-sig")  # the mark tells browsers the encoding
            files.append(File.generated(config, f"{path}.txt", content=content))
        return f"[{link['text']}]({link['path']}.txt)"

    return LINK.sub(rewrite, markdown)


def on_page_content(html: str, **_: object) -> str:
    """Unescape the pipes in tables' code spans, as GitHub does."""
    return TABLE_CELL.sub(lambda cell: cell[0].replace(r"\|", "|"), html)


def _resolve(page: str, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))
