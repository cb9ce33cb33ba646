"""Makes small applications as data. Those of one seed contain each pair of choices."""

import itertools
import random

JOBS = 16
CHOICES = {
    # A decorated function is an ordinary one that returns an awaitable.
    "function": ["plain", "async", "decorated"],
    # A batch returns each outcome, raises the first error, returns nothing but it, or a summary.
    "batch": ["no", "each", "raises", "nothing", "summary"],
    # Each hook sets a variable. A quiet one drops the result, and a hasty one does not wait for it.
    "hook": ["no", "scoped", "quiet", "hasty"],
    # The place at which the application sets a variable of the context.
    "context": ["no", "module", "process"],
    # Each job changes the precision of `decimal`, which is an object in the context.
    "rounds": [False, True],
    # These two apply to some of the jobs.
    "result": ["value", "nothing", "unfit", "huge"],
    "error": ["no", "once", "always", "final", "excluded"],
    "grouped": [False, True],
    "mode": ["threads", "asyncio", "processes"],
    "slots": [1, 3, 20],
    "prefetch": [0, 20],
    "own_queue": [False, True],
    "assign": ["pull", "least_loaded"],
    "time_limit": [0, 600],
    "fault": ["no", "stop", "crash", "deploy", "hang", "leader"],
}
# The choices that a language limits.
LANGUAGES = {
    "python": {"hook": ["no", "scoped"]},
    "typescript": {"mode": ["asyncio"], "grouped": [False], "rounds": [False]},
    "rust": {
        "function": ["async"],
        "batch": ["no", "each", "raises"],
        "hook": ["no", "scoped"],
        "context": ["no"],
        "grouped": [False],
        "rounds": [False],
        "mode": ["asyncio"],
    },
}


def pairs_of(choice):
    return set(itertools.combinations(choice.items(), 2))


def covering(choices, rng):
    """Yields choices until each pair has occurred."""
    values = [(name, value) for name in choices for value in choices[name]]
    missing = {(a, b) for a, b in itertools.combinations(values, 2) if a[0] != b[0]}
    while missing:
        wanted = dict(rng.choice(sorted(missing, key=str)))
        tries = ({k: rng.choice(it) for k, it in choices.items()} | wanted for _ in range(200))
        best = max(tries, key=lambda it: len(pairs_of(it) & missing))
        missing -= pairs_of(best)
        yield best


def applications(language, seed):
    rng = random.Random(f"{language} {seed}")
    for app in covering(CHOICES | LANGUAGES[language], rng):
        jobs = [{"n": n, "result": "value", "error": "no", "hangs": False} for n in range(JOBS)]
        for name in ("result", "error"):
            for job in rng.sample(jobs, 2):
                job[name] = app[name]
        for job in jobs:
            job["ms"] = rng.choice([0, 0, 5, 30])
        if app["fault"] == "hang":
            rng.choice(jobs[:4])["hangs"], app["time_limit"] = True, 3
        if app["mode"] == "processes":
            app["slots"] = min(app["slots"], 4)
        yield {**app, "jobs": jobs, "size": rng.choice([2, 4]), "after": rng.randrange(1, JOBS)}
