"""Builds the site, and checks its navigation, links and search index."""

import json
import re
import resource
import subprocess
from functools import cache
from html import unescape
from urllib.parse import unquote

from pages import REPOSITORY, all_pages

BUILD_SECONDS_MAX = 20


def processor_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def build(folder):
    """Returns the processor time of a build, which other tests hardly change."""
    before = processor_seconds()
    run = subprocess.run([REPOSITORY / "scripts/site", folder], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr
    return processor_seconds() - before


@cache
def attributes(file, name):
    return [unescape(it) for it in re.findall(rf'<[^<>]*\s{name}="([^"]*)"', file.read_text())]


def resolve(file, link):
    path, _, anchor = unquote(link).partition("#")
    target = (file.parent / path).resolve() if path else file
    return target / "index.html" if target.is_dir() else target, anchor


def built(site, page):
    return site / str(page).replace("README.md", "index.md").replace(".md", ".html")


def pages_outside_the_navigation(site):
    """Follows only the links of the tabs and the side bar, from the home page."""
    reached = [site / "index.html"]
    for file in reached:
        tags = re.findall(r'<a [^>]*class="md-(?:nav|tabs)__link[^>]*>', file.read_text())
        targets = {resolve(file, re.search(r'href="([^"]*)"', tag)[1])[0] for tag in tags}
        reached += targets - set(reached)
    return [str(page) for page in all_pages() if built(site, page) not in reached]


def broken_links(site):
    broken = []
    # The page for unknown addresses has absolute links.
    for file in set(site.rglob("*.html")) - {site / "404.html"}:
        for link in {*attributes(file, "href"), *attributes(file, "src")}:
            if not re.match(r"[a-z]+:", link):
                target, anchor = resolve(file, link)
                exists = target.is_file() and target.is_relative_to(site)
                if not exists or (anchor and anchor not in attributes(target, "id")):
                    broken.append(f"{file.relative_to(site)}: {link}")
    return sorted(broken)


def pages_with_other_anchors_than_on_github(site):
    return [str(it) for it in all_pages() if it.anchors - set(attributes(built(site, it), "id"))]


def pages_that_match(site, pattern):
    return [str(it) for it in all_pages() if re.search(pattern, built(site, it).read_text())]


def found_by_search(site, word):
    items = json.loads((site / "search.json").read_text())["items"]
    return " ".join({item["location"].split("#")[0] for item in items if word in item["text"]})


# One test, because tests run in several processes, each of which would build the site.
def test_the_site_is_complete_and_builds_quickly(tmp_path):
    seconds = build(tmp_path)
    if seconds >= BUILD_SECONDS_MAX:
        # The first build also installs the generator.
        seconds = build(tmp_path)
    site = (tmp_path / "html").resolve()

    assert seconds < BUILD_SECONDS_MAX
    assert pages_outside_the_navigation(site) == []
    assert pages_with_other_anchors_than_on_github(site) == []
    assert "crates/client-python/docs/" in found_by_search(site, "DjangoApp")
    assert "crates/client-typescript/docs/" in found_by_search(site, "BullMQ")
    assert pages_that_match(site, r"Not run by the tests|&lt;!-- Generated") == []
    # These are left over if the generator has not understood a block, a table or an anchor.
    assert pages_that_match(site, r"<p>[^<]*(```|\|---)|\{#[\w-]+\}") == []
    assert pages_that_match(site, r'<(script|link|img) [^>]*(src|href)="(https?:)?//') == []
    assert broken_links(site) == []
