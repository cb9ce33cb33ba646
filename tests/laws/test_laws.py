"""Checks the laws on random histories. A failure prints the history."""

import os
import re
from urllib.parse import parse_qs, urlsplit

import pytest

from answers import Acks, Deliveries, Groups, Independence, Records, Repetitions
from generator import EXEMPT_FIELDS, EXEMPT_ROUTES, is_exempt
from history import SETTINGS, History
from permissions import Permissions
from promises import Progress, Promises
from restores import Restores
from subject import Subject
from transfers import Inverse, Reloads

LAWS = [Repetitions, Independence, Acks, Deliveries, Records, Permissions, Promises]
LAWS += [Groups, Inverse, Reloads, Restores, Progress]
SEEDS = range(*map(int, os.environ.get("FERRY_SEEDS", "0..6").split("..")))
STEPS = 500


@pytest.mark.parametrize("seed", SEEDS)
def test_the_laws_hold(seed, clock, tmp_path):
    with Subject(clock, tmp_path, **SETTINGS) as subject:
        history = History(subject, seed, LAWS)
        history.run(STEPS)
    print(history.checks)
    if history.violations:
        pytest.fail("\n".join(history.violations[:5]))
    assert history.checks.total() > STEPS // 2, "too little has happened"


def paths_of(value, path):
    if isinstance(value, list):
        return {inner for item in value for inner in paths_of(item, path)}
    fields = value.items() if isinstance(value, dict) else []
    return {path}.union(*(paths_of(field, f"{path}.{name}") for name, field in fields))


def test_each_route_and_field_is_generated_or_exempt(clock, tmp_path):
    with Subject(clock, tmp_path, **SETTINGS) as subject:
        generator = History(subject, SEEDS[0], []).generator
        missing = {route: {route, *generator.fields(route)} for route in generator.routes}
        assert EXEMPT_ROUTES.keys() <= generator.operations.keys()
        for end in EXEMPT_FIELDS:
            assert any(path.endswith(end) for paths in missing.values() for path in paths), end
        for route, paths in missing.items():
            paths -= set(filter(is_exempt, paths))
            for _ in range(2000):
                if not paths:
                    break
                wanted = re.split(r"[.?]", generator.random.choice(sorted(paths)))
                generator.taste = dict.fromkeys(wanted, 0.9)
                request = generator.request(route)
                query = parse_qs(urlsplit(request.path).query)
                used = paths_of(request.body, route) | {f"{route}?{name}" for name in query}
                if (
                    used & paths
                    and subject.send(
                        request.method, request.path, request.body, key=request.key
                    ).status
                    != 400
                ):
                    paths -= used
        assert not set().union(*missing.values()), "no valid request has these"
