"""Checks that everything a page names exists: links, paths, commands, routes, metrics and tests."""

import os
import re
import subprocess
from functools import cache

import pytest

from cluster import Cluster, binary
from pages import REPOSITORY, Page, all_pages

PAGES = all_pages()
LINES_MAX = 300
# Names that belong to RocksDB.
FOREIGN_NAMES = {"build.rs", "format_version", "max_open_files", "move_files", "sync_file_range"}
FOREIGN_NAMES |= {"zfs_arc_max"}
BENCHMARKS = [page for page in PAGES if str(page).startswith("docs/benchmarks")]

every_page = pytest.mark.parametrize("page", PAGES, ids=str)
written_pages = [page for page in PAGES if not page.is_generated]


@every_page
def test_links_have_a_target(page):
    broken = [
        f"{path}#{anchor}"
        for path, anchor in page.links
        if not path.exists() or (anchor and anchor not in Page(path).anchors)
    ]
    assert broken == []


def test_every_page_is_reached_from_the_readme():
    reached, left = set(), [REPOSITORY / "README.md"]
    while left:
        path = left.pop()
        if path.suffix == ".md" and path.exists() and path not in reached:
            reached.add(path)
            left += [target for target, _ in Page(path).links]
    assert [str(page) for page in PAGES if page.path not in reached] == []


@pytest.mark.parametrize("page", written_pages, ids=str)
def test_written_pages_are_short(page):
    assert len(page.text.splitlines()) <= LINES_MAX


def figures(text):
    """Returns the numbers in each row of the tables, without the headings and the first column."""
    rows = re.findall(r"(?m)^\|[^|\n]*(\|.*)$(?!\n\|--)", text)
    number = r"(?<![\w.`-])\d+(?:,\d{3})*(?:\.\d+)?(?![\w`]|\.\d)"
    return [found for row in rows if (found := re.findall(number, row))]


def significant_digits(number):
    digits = re.sub(r"\D", "", number).lstrip("0")
    return len(digits if "." in number else digits.rstrip("0"))


def headline_figures():
    text = (REPOSITORY / "docs/benchmarks.md").read_text()
    return figures(re.search(r"(?s)<!-- main: begin -->(.*)<!-- main: end -->", text)[1])


def test_figures_are_found_and_their_digits_counted():
    table = "| | 100 |\n|---|---:|\n| C = 256 | 23,336 and 23,000 | **0.080 ms** | 1.10 |\n"
    assert [[significant_digits(it) for it in row] for row in figures(table)] == [[5, 2, 2, 3]]


@pytest.mark.parametrize("page", BENCHMARKS, ids=str)
def test_measured_figures_have_two_significant_digits(page):
    assert [it for row in figures(page.prose) for it in row if significant_digits(it) > 2] == []


def test_the_readme_repeats_the_headline_figures():
    # The README leaves out the last column, which is NATS without fsync.
    measured = sorted(row[:-1] for row in headline_figures())
    assert measured
    assert sorted(figures(Page(REPOSITORY / "README.md").prose)) == measured


def test_other_pages_do_not_repeat_the_headline_rates():
    rates = "|".join(it for row in headline_figures() for it in row if "," in it)
    repeated = re.compile(rf"(?<![\d,])(?:{rates})\s+\w+(?:/s|\s+(?:per|a)\s+second)")
    others = [page for page in written_pages if page not in BENCHMARKS]
    assert [(str(page), it) for page in others for it in repeated.findall(page.prose)] == []


PATH = re.compile(r"(?<![\w./~-])(?:crates|deploy|docs|scripts|tests|\.ci|\.config)/[\w./*-]*")


def missing_paths(text):
    paths = [path.rstrip("./") for path in PATH.findall(text)]
    # Upper case marks a placeholder.
    paths = [re.sub(r"/[A-Z]{2,}(?=/|$)", "/*", path) for path in paths]
    return [path for path in paths if not any(REPOSITORY.glob(path))]


@every_page
def test_paths_exist(page):
    code = "\n".join(page.spans + page.shell_lines)
    assert missing_paths(code) == []
    # Other paths of source files may leave out their first folders.
    files = [span for span in page.spans if re.fullmatch(r"[\w/-]+\.rs", span)]
    files = set(files) - FOREIGN_NAMES
    assert [it for it in files if not any(str(path).endswith(f"/{it}") for path in sources())] == []


def is_runner(path):
    return os.access(path, os.R_OK if path.suffix == ".py" else os.X_OK)


@pytest.mark.parametrize("script", ["test", "bench"])
def test_suites_and_benchmarks_exist(script):
    listed = subprocess.check_output([REPOSITORY / "scripts" / script, "--list"], text=True)
    runners = dict(re.findall(r"(?m)^ *([a-z]+) +(\S+/\S+)", listed))
    assert [it for it in runners.values() if not is_runner(REPOSITORY / it)] == []
    code = "\n".join(line for page in PAGES for line in page.spans + page.shell_lines)
    suites = re.findall(r"(?m)^[a-z]+$", listed)
    assert set(re.findall(rf"scripts/{script} ([a-z]+)", code)) <= {"all", *runners, *suites}


def test_pages_that_the_source_names_exist():
    files = [*sources(), *REPOSITORY.glob("scripts/*"), *REPOSITORY.glob("deploy/*")]
    files = [path for path in files if path.is_file()]
    named = {name for path in files for name in re.findall(r"docs/[\w/-]+\.md", path.read_text())}
    assert len(named) > 10
    assert missing_paths("\n".join(named)) == []


@cache
def sources():
    """Returns the Rust and Python files, without those of virtual environments."""
    found = []
    for root in ("crates", "tests"):
        for folder, folders, files in os.walk(REPOSITORY / root):
            if "pyvenv.cfg" in files:
                folders.clear()
            found += [REPOSITORY / folder / name for name in files if name.endswith((".rs", ".py"))]
    return found


@cache
def source_words():
    return {word for path in sources() for word in re.findall(r"\w+", path.read_text())}


# These pages name the settings of Celery, and what Ferry has removed.
WITH_OTHER_NAMES = {"celery.md", "changelog.md"}


@pytest.mark.parametrize(
    "page", [it for it in PAGES if it.path.name not in WITH_OTHER_NAMES], ids=str
)
def test_names_of_tests_metrics_settings_and_variables_exist(page):
    names = [span for span in page.spans if re.fullmatch(r"[a-z0-9]+(_[a-z0-9]+)+", span)]
    reference = REPOSITORY / "docs/reference"
    generated = "".join(Page(reference / it).text for it in ("metrics.md", "configuration.md"))
    known = source_words() | FOREIGN_NAMES | set(re.findall(r"\w+", generated))
    # The names in the page's own examples are known, too.
    known |= set(re.findall(r"\w+", "".join(page.text.split("```")[1::2])))
    assert [name for name in names if name not in known] == []


@cache
def help_text(*command):
    run = subprocess.run([binary(), *command, "--help"], capture_output=True, text=True, check=True)
    return run.stdout


def unknown_words(arguments):
    """Returns the commands and flags that `ferry` does not have."""
    command, unknown, is_value = [], [], False
    words = re.sub(r"'[^']*'|\"[^\"]*\"", "TEXT", arguments)
    for word in re.split(r" -- |[|;&#)<>]", words)[0].split():
        text = help_text(*command)
        section = re.search(r"^Commands:\n(.*?)\n\n", text, re.MULTILINE | re.DOTALL)
        commands = re.findall(r"^  (\S+)", section[1], re.MULTILINE) if section else []
        if re.match(r"--[a-z]", word):
            name = word.split("=")[0]
            flag = re.search(rf"^ +(?:-\w, )?{name}(?![\w-])( <)?", text, re.M)
            # Only durations have a second name, so it takes a value.
            flag = flag or re.search(rf"(\[alias:)\s+{name}\]", text)
            unknown += [] if flag else [word]
            is_value = bool(flag and flag[1]) and "=" not in word
        elif is_value:
            is_value = False
        elif word in commands and word != "help":
            command.append(word)
        elif commands and "Arguments:" not in text and re.fullmatch(r"[a-z-]+", word):
            unknown.append(word)
    return unknown


def test_unknown_commands_and_flags_are_found():
    assert unknown_words("--server x queues set mail --rate 20 | grep --nothing") == []
    assert unknown_words("queues tune --speed 20") == ["tune", "--speed"]


@every_page
def test_commands_exist(page):
    call = re.compile(r"(?:^|[|;&(] *|\b[A-Z_]+=\S* +|\bsudo +)ferry (?=(.*))")
    calls = [found for line in page.spans + page.shell_lines for found in call.findall(line)]
    assert [(call, words) for call in calls if (words := unknown_words(call))] == []


@pytest.fixture(scope="module")
def routes():
    with Cluster() as cluster:
        paths = cluster.get("/openapi.json")["paths"]
    return {
        re.sub(r"\{\w+\}", "[^/]+", path): {method.upper() for method in operations}
        for path, operations in paths.items()
    }


@every_page
def test_routes_exist(page, routes):
    code = "\n".join(page.spans + page.shell_lines)
    named = re.findall(
        r"(?:\b(GET|PUT|POST|PATCH|DELETE) \S*?)?(/v1/[\w/{}$.-]*[\w}])(?![\w/-])", code
    )
    assert [
        (method, path)
        for method, path in named
        if not any(
            re.fullmatch(route, path) and (not method or method in methods)
            for route, methods in routes.items()
        )
    ] == []
