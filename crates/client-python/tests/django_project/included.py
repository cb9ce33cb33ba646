"""A module that workers import because `OPTIONS` names it."""

from library.tasks import task


@task
def greet():
    return "hello"
