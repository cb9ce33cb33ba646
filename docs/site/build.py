"""Builds the manual as a site in FOLDER/html. scripts/site runs this file with Zensical's Python.

Zensical reads one folder, and its Markdown differs from GitHub's. So it gets adapted copies.
"""

import html
import json
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
HOME = REPOSITORY / "README.md"
INDEX = REPOSITORY / "docs/README.md"
PATTERNS = ["docs/**/*.md", "crates/*/*.md", "crates/*/docs/*.md"]
IMAGES = {".png", ".svg"}
NOT_SOURCE = {"node_modules", "__pycache__", "dist"}

FENCE = re.compile(r"(^ *```.*?^ *```$)", re.MULTILINE | re.DOTALL)
# A span of code matches too, so that a link inside it is left alone.
LINK = re.compile(r"`[^`]+`|\]\((?![a-z]+:)([^)\s#]+)(#[^)\s]*)?\)")
LIST_ITEM = re.compile(r"(- |\d+\. )")
SOURCE_PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark">
<title>{name}</title><p><a href="{home}">Ferry</a>: <code>{name}</code></p><pre>{body}</pre></html>
"""

Entry = str | dict[str, "str | list[Entry]"]


def links(page: Path) -> list[Path]:
    """Returns the files and folders of the repository that a page links to."""
    return links_in(FENCE.sub("", page.read_text()), page)


def links_in(prose: str, page: Path) -> list[Path]:
    """Returns the existing targets of the links in a part of a page."""
    targets = [(page.parent / path).resolve() for path, _ in LINK.findall(prose) if path]
    return [target for target in targets if target.exists()]


def children(folder: Path) -> list[Path]:
    """Returns the entries of a folder, without hidden and built ones."""
    return [
        it for it in sorted(folder.iterdir()) if it.name[0] != "." and it.name not in NOT_SOURCE
    ]


def is_page(path: Path) -> bool:
    """Returns true for a Markdown file."""
    return path.suffix == ".md"


def find_content() -> list[Path]:
    """Returns the pages, and all files and folders that a reader can reach from them."""
    pages = [page for pattern in PATTERNS for page in sorted(REPOSITORY.glob(pattern))]
    found = [HOME, *(page for page in pages if NOT_SOURCE.isdisjoint(page.parts))]
    for path in found:
        reached = links(path) if is_page(path) else children(path) if path.is_dir() else []
        found += [it for it in dict.fromkeys(reached) if it not in found]
    return found


def location(path: Path) -> str:
    """Returns the path of the copy. A source file or a folder becomes a page below `source`."""
    name = path.relative_to(REPOSITORY).as_posix()
    if is_page(path) or path.suffix in IMAGES:
        return name
    # Zensical skips names that begin with a dot.
    return f"source/{name}.html".replace("/.", "/dot-")


def address(target: Path, origin: Path) -> str:
    """Returns the relative link between two copies."""
    return os.path.relpath(location(target), Path(location(origin)).parent)


def indent_lists(text: str) -> str:
    """Indents the content of list items by four spaces, and ends it with an empty line."""
    lines: list[str] = []
    width, in_code, has_blocks = 0, False, False
    for line in text.split("\n"):
        item = None if in_code else LIST_ITEM.match(line)
        in_code ^= line.lstrip().startswith("```")
        if item:
            if lines and lines[-1] and (has_blocks or not width):
                lines.append("")
            width, has_blocks = len(item[1]), False
        elif width and line.startswith(" " * width):
            has_blocks |= in_code or not lines[-1]
            line = "    " + line[width:]
        elif line:
            width = 0
        lines.append(line)
    return "\n".join(lines)


def adapt(page: Path) -> str:
    """Returns a page that Zensical shows as GitHub shows the original."""
    anchors: Counter[str] = Counter()

    def with_anchor(heading: re.Match[str]) -> str:
        name = re.sub(r"[^\w\- ]", "", heading[1].lower()).replace(" ", "-")
        suffix = f"-{anchors[name]}" if anchors[name] else ""
        anchors[name] += 1
        return f"{heading[0]} {{#{name}{suffix}}}"

    def to_copy(link: re.Match[str]) -> str:
        if not link[1]:
            # In a table, GitHub needs this backslash even in code.
            return link[0].replace("\\|", "|")
        target = (page.parent / link[1]).resolve()
        return f"]({address(target, page)}{link[2] or ''})" if target.exists() else link[0]

    parts = FENCE.split(page.read_text())
    for index in range(0, len(parts), 2):
        prose = re.sub(r"(?ms)^ *<!--.*?-->$", "", parts[index])
        parts[index] = LINK.sub(to_copy, re.sub(r"(?m)^#+ (.*)$", with_anchor, prose))
        if index:
            # Attributes such as `rust,no_run` are for the tests.
            parts[index - 1] = re.sub(r"\A( *```\w*).*", r"\1", parts[index - 1])
    return indent_lists("".join(parts))


def show_source(path: Path) -> str:
    """Returns HTML with the text of a file, or with the entries of a folder."""

    def built(target: Path) -> str:
        return re.sub(r"\.md$", ".html", address(target, path).replace("README.md", "index.md"))

    if path.is_dir():
        body = "\n".join(f'<a href="{built(it)}">{it.name}</a>' for it in children(path))
    else:
        body = html.escape(path.read_text(errors="replace"))
    return SOURCE_PAGE.format(name=path.relative_to(REPOSITORY), home=built(HOME), body=body)


def title(page: Path) -> str:
    """Returns the first heading of a page."""
    heading = re.search(r"(?m)^# (.*)$", page.read_text())
    return heading[1].replace("`", "") if heading else page.stem


def navigation(pages: list[Path]) -> list[Entry]:
    """Returns the sections of the index. A folder with a README.md is a group in its section."""
    readmes = [page for page in pages if page.name == "README.md" and page not in (HOME, INDEX)]
    groups: dict[Path, list[Path]] = {}
    for page in pages:
        owners = [readme for readme in readmes if readme.parent in page.parents]
        groups.setdefault(min(owners, key=lambda it: len(it.parts), default=page), []).append(page)

    sections = {HOME: "Start", INDEX: "Start"}
    parts = ["Start", *re.split(r"(?m)^## (.*)$", INDEX.read_text())]
    for name, text in zip(parts[::2], parts[1::2], strict=True):
        for page in links_in(text, INDEX):
            if page in groups:
                sections.setdefault(page, name)
    # A page that the index omits joins the pages of its folder, or else a page that links to it.
    for page in groups:
        if page not in sections:
            near = [name for it, name in sections.items() if it.parent == page.parent]
            near = near or [name for it, name in sections.items() if page in links(it)]
            sections[page] = max(near, key=near.count, default="Start")

    named = re.findall(r"\[([^]]+)\]\(([^)#]+)\)", INDEX.read_text())
    names = {(INDEX.parent / path).resolve(): name for name, path in reversed(named)}

    def entry(page: Path) -> Entry:
        if len(groups[page]) == 1:
            return {title(page): location(page)}
        ordered = dict.fromkeys([page, *links(page), *groups[page]])
        # The libraries have the same title, so a group takes its name from the index.
        name = names.get(page, title(page))
        return {name: [location(it) for it in ordered if it in groups[page]]}

    return [
        {name: [entry(page) for page in sections if sections[page] == name]}
        for name in dict.fromkeys(sections.values())
    ]


def main(folder: Path) -> int:
    """Writes the copies and the settings into the folder, and runs Zensical there."""
    copies = folder / "pages"
    if folder.exists() and any(folder.iterdir()) and not (folder / "zensical.toml").exists():
        sys.exit(f"{folder} has other files; name a new or empty folder")
    shutil.rmtree(copies, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    content = find_content()
    # With these separators, JSON is TOML.
    entries = json.dumps(navigation(list(filter(is_page, content))), separators=(", ", " = "))
    settings = Path(__file__).with_name("zensical.toml").read_text()
    (folder / "zensical.toml").write_text(f"{settings}\nnav = {entries}\n")
    for path in content:
        copy = copies / location(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in IMAGES:
            shutil.copyfile(path, copy)
        else:
            copy.write_text(adapt(path) if is_page(path) else show_source(path))
    command = [sys.executable, "-m", "zensical", "build", "--clean"]
    return subprocess.run(command, cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
