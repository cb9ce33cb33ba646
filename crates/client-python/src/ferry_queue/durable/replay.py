"""One pass through a function with durable steps: the rules that all kinds of steps share."""

from __future__ import annotations

import asyncio
import contextlib
import math
import threading
import time
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Any, NoReturn, TypeVar

from ferry_queue.durable.callers import Caller
from ferry_queue.durable.coroutines import Coroutines
from ferry_queue.durable.history import RANKED, History, Order
from ferry_queue.durable.identity import NAME_BYTES_MAX, Diverged, Identities, is_name
from ferry_queue.durable.length import Length
from ferry_queue.durable.output import Output
from ferry_queue.durable.records import AGAIN, ORDER, NewRecord, StepId
from ferry_queue.durable.refusals import refused
from ferry_queue.durable.scheduler import Scheduler
from ferry_queue.durable.step import Scope, Step, Unwind, Wake, running, until
from ferry_queue.durable.store import Declared, Store, running_loop
from ferry_queue.durable.version import version_of
from ferry_queue.durable.writer import Writer
from ferry_queue.errors import FerryError, NonRetryableError, Snooze
from ferry_queue.running.attempt import Attempt
from ferry_queue.transport.cluster import Operation
from ferry_queue.transport.codec import KEY

T = TypeVar("T")
# A function of `runs`, `waits` or `children`. It takes the pass, the step and its own arguments.
Method = Callable[..., Awaitable[Any]]


class Replay:
    """The state of a pass."""

    # The time of the cluster at the last read, and the same moment by the store's clock.
    now = read_at = 0.0
    children_started = 0
    # The payload with which the job starts over, and the thread or task that has asked for that.
    next_payload: bytes | None = None
    _starter: object = None
    # Set when the function has ended.
    finisher: Caller | None = None
    # The rank of the last record that was added, and the highest that was handed over.
    _ranks = handed = 0
    _try_count = 0
    # The number of records that the writer must have stored before an effect.
    _barrier = 0

    def __init__(
        self, attempt: Attempt, declared: Declared, store: Store, coroutines: Coroutines
    ) -> None:
        self.attempt = attempt
        self.declared = declared
        self.store = store
        self.coroutines = coroutines
        self.history = History()
        code = partial(version_of, package_of(declared))
        self.identities = Identities(self.history, attempt.task["id"], code)
        if KEY in attempt.task:
            self.identities.blind = declared.app._producer.cluster.codec.blinder(attempt.task)
        self.scheduler = Scheduler(self.identities, coroutines, store.clock, self._may_stay)
        self.lock = self.scheduler.lock
        self.writer = Writer(store, partial(refused, self.scheduler, attempt), self._note_code)
        self.length = Length(self.history, self.identities.unasked)
        self.output = Output(self.history, "first_enqueued_at" in attempt.task)
        # The steps whose failure is not final, and those that the function has given up.
        self.open_failures = self.scheduler.open_failures
        self.dropped: list[Step] = []
        # The branch and the record of each added sleep that the pass has taken to be over.
        self.skipped: list[tuple[str, NewRecord]] = []
        self._notes: list[list[Any]] = []
        # The step of each RunFailed and ChildFailed.
        self.failures: dict[BaseException, Step] = {}
        # The errors of the branches of unfinished maps, by their prefix.
        self.branch_errors: dict[str, BaseException] = {}
        # The signals of the decisions that were not handed over.
        self.unseen: set[int | None] = set()
        self._dropped: list[StepId] = []

    @property
    def current_run(self) -> Step | None:
        """The run whose function is the caller."""
        step = running.get()
        return step if step and step.scope.token is self.coroutines else None

    async def start(self, blocks: bool) -> None:
        """Reads the records of earlier passes."""
        with self.lock, contextlib.suppress(Unwind):
            await self.read(Caller(self.lock, self.store, blocks))
            self._ranks, self._try_count = self.history.ranks, self.history.try_count
            self.identities.unasked.update(self.history.first)

    async def take(
        self,
        blocks: bool,
        scope: Scope,
        method: Method,
        name: str,
        arguments: tuple[Any, ...],
        text: str | None,
    ) -> Any:
        """Takes a step. `text` stands for the arguments of a run, or for an only child."""
        caller = Caller(self.lock, self.store, blocks)
        with self.lock:
            try:
                step = self._begin(caller, scope, method.__name__, name, text)
                try:
                    if step in self.scheduler.trials:
                        await self.scheduler.until_admitted(step)
                    while step.expects_drop:
                        await self.rest(step, Wake())
                    return await method(self, step, *arguments)
                except asyncio.CancelledError:
                    step.is_dropped = True
                    self.dropped.append(step)
                    self._drop(step)
                    raise
                finally:
                    if not step.is_dropped:
                        self.output.move(scope.prefix, "{} {}:{}".format(*step.id))
                    self.scheduler.close(step)
            except Diverged as error:
                self.refuse(str(error))
            except Unwind:
                # asyncio must not log the tasks that nobody awaits any more.
                if caller.task and caller.task is not self.coroutines.root:
                    if self.finisher:
                        raise asyncio.CancelledError from None
                    caller.task.add_done_callback(lambda it: it.cancelled() or it.exception())
                raise

    def check_open(self) -> None:
        """Ends the function if no step may begin."""
        if self.attempt.is_interrupted:
            self.scheduler.stop(Snooze(0))
        if self.scheduler.is_over:
            raise Unwind

    def check_step(self, name: str) -> None:
        """Ends the function if this step may not begin."""
        if outer := self.current_run:
            place = f"inside the run {outer.id.name}"
            self.refuse(f"the step {name} cannot begin {place}: move it out")
        self.check_open()
        self.check_name(name)

    def check_name(self, name: object, advice: str = "") -> None:
        """Makes the job dead unless a record can have this name."""
        if not is_name(name):
            rule = f"of 1 to {NAME_BYTES_MAX} bytes without control characters"
            rule = rule if isinstance(name, str) else "that is a string"
            self.refuse(f"a step or signal needs a name {rule}, not {name!r}{advice}")

    def refuse(self, reason: str) -> NoReturn:
        """Makes the job dead."""
        self.scheduler.stop(NonRetryableError(reason))

    async def admit(self, step: Step) -> None:
        """Waits until an effect may begin, and all that it can depend on is stored."""
        while True:
            await self.scheduler.until_admitted(step)
            self.check_open()
            self.follow(step)
            if self.writer.answered < self._barrier:
                await self.write(step.caller)
            elif self._must_hand_over():
                self.scheduler.is_leaving = True
                await self.rest(step, Wake(self.store.clock()))
            else:
                return

    def follow(self, step: Step) -> None:
        """Makes the failures final after which a step has begun, and queues all notes."""
        failed, step.follows = [it for it in step.follows if it in self.open_failures], ()
        for it in failed:
            it.follower = step.id.name
            del self.open_failures[it]
        self.store_seen(failed)

    def store_seen(self, failed: Iterable[Step]) -> None:
        """Queues some failures, and all notes."""
        for step in failed:
            if step.failure:
                self._require(step.failure)
                step.failure = None
        if self._notes:
            self._require(NewRecord.of("result", ORDER, self._notes))
            self._notes = []
        if self._dropped:
            self._require(NewRecord.of("result", AGAIN, {"steps": [], "dropped": self._dropped}))
            self._dropped = []

    async def write(self, caller: Caller, *records: NewRecord) -> None:
        """Stores records, after those that are queued."""
        if records:
            self.writer.add(*records, *self.output.take_note())
        await self.writer.flush(caller)
        if self.scheduler.error is not None:
            raise Unwind

    async def end_with(self, step: Step, record: NewRecord) -> None:
        """Stores a result or a decision, and waits until it is handed over."""
        rank = self._ranks = self._ranks + 1
        self.scheduler.expect(step, (rank, RANKED))
        await self.write(step.caller, record)
        await self.scheduler.until_next(step)
        self.handed = max(self.handed, rank)

    async def end(self, step: Step, order: Order | None, at: float = math.inf) -> None:
        """Waits until an ending is handed over: by its recorded order, or else by its time."""
        if step.has_failed and not order:
            await self.scheduler.until_last(step)
        else:
            self.scheduler.expect(step, order or (math.inf, at))
            await self.scheduler.until_next(step)
        if order:
            self.handed, step.is_replayed = max(self.handed, int(order[0])), True
        else:
            self._note(step)

    async def rest(self, step: Step, wake: Wake) -> None:
        """Makes the job wait. Returns if the pass has read the records again instead."""
        await self.scheduler.until_news(step, wake)
        self.check_open()
        if self.scheduler.reader is not step:
            return
        if self.scheduler.is_due():
            # Only a write advances the time that comes with the records.
            await self.request(step.caller, self.store.append([])())
            await self.read(step.caller, is_exact=True)
        else:
            await self.read(step.caller, **until(self.scheduler.stay, self.store.clock()))

    async def read(self, caller: Caller, is_exact: bool = False, **stay: Any) -> None:
        """Reads the new records. `stay` has the parameters that let the cluster wait for more."""
        began = time.monotonic()
        read = await self.request(caller, self.store.read(after=self.history.next, **stay))
        self.history.update(read)
        if read.now >= self.now:
            latest = math.inf if is_exact else self.read_at + read.now - self.now
            self.now, self.read_at = read.now, min(self.store.clock(), latest)
        self.scheduler.has_read(time.monotonic() - began)

    async def request(self, caller: Caller, operation: Operation[T]) -> T:
        """Runs an operation of the store. Its error ends the attempt."""
        try:
            return await caller.request(operation)
        except FerryError as error:
            refused(self.scheduler, self.attempt, error)
            raise Unwind from None

    def has_room_for_tries(self, count: int, limit: int) -> bool:
        """Reserves records for failed tries, unless the job would then have more than a limit."""
        if has_room := self._try_count + count <= limit:
            self._try_count += count
        return has_room

    def later_record(self, step: Step) -> StepId | None:
        """Returns a step that shows that the job has passed the place of a new sleep or wait."""
        branch = step.scope.prefix
        if not (later := self.identities.later_record(step.id.method, branch)):
            return None
        # Other threads may still be on their way to their records.
        is_own = step.caller.task or step.scope.lane or step.caller.owner is self.coroutines.thread
        others = (it.scope.prefix for it in self.scheduler.open if it is not step)
        return later if is_own and not any(it.startswith(branch) for it in others) else None

    def count_effects(self, change: int) -> None:
        """Counts the effects that the end of the attempt must wait for."""
        self.attempt.effects += change
        if self.finisher:
            self.finisher.wake()

    def advises_start_over(self, scope: Scope) -> bool:
        """Answers a question whose place among the steps is the same in each pass."""
        is_own = running_loop() or threading.current_thread() is self.coroutines.thread
        if scope.path or self.current_run or not is_own:
            raise NonRetryableError("ask should_start_over outside of runs, maps and threads")
        if notice := self.length.ask():
            self._require(NewRecord.of("result", AGAIN, {"steps": [], "long": notice}))
        return self.length.is_advised

    def start_over(self, payload: bytes) -> NoReturn:
        """Ends the function. Nothing shows if an unreplayed step was removed, or lies ahead."""
        self.check_step("start_over")
        if wait := self.history.unreached_wait(self.identities.claimed):
            self.refuse(
                f"start_over would drop a signal that the wait {wait.name} has taken later: "
                "restore that wait, and retry with --from if a step has run since the deploy"
            )
        dropped = next(iter(self.identities.unasked), None)
        if dropped and not self.length.is_advised:
            self.identities.warn(
                f"start_over drops the step {dropped.name} without a replay, so it can run again"
            )
        if other := next(iter(self.scheduler.open), None):
            self.identities.warn(f"start_over ends the branch of the step {other.id.name}")
        self.next_payload = payload
        self._starter = Caller(self.lock, self.store, not running_loop()).owner
        self.scheduler.end()
        raise Unwind

    def fail(self, step: Step, failure: Exception) -> Exception:
        """Returns the exception of a step, which the end of the pass can then recognize."""
        self.failures[failure], self.open_failures[step] = step, None
        return failure

    def load(self, load: Callable[[Any], T], value: Any) -> T:
        """Converts a recorded value."""
        try:
            return load(value)
        except TypeError as error:
            # Another release may be able to read it, as with an argument.
            self.attempt.is_declined = True
            self.scheduler.stop(TypeError(f"a record does not fit this code: {error}"))

    def _begin(
        self, caller: Caller, scope: Scope, method: str, name: str, text: str | None
    ) -> Step:
        if caller.owner is self._starter and not scope.path:
            self.refuse(f"the step {name} cannot begin after start_over: leave its block first")
        self.check_step(name)
        if scope.path:
            self.check_name(name := scope.prefix + name, "; give the map a shorter key")
        digest = text and (self.identities.digest(name, text) if method == "run" else text)
        digest = digest and self.identities.blind(digest)
        step = Step(
            self.identities.claim(method, name, digest, scope.prefix), digest, scope, caller
        )
        reach = self.identities.reach
        step.follows = [it for it in self.open_failures if name.startswith(reach(it.scope))]
        if self.identities.is_replayed(step.id, scope):
            self.skipped = [it for it in self.skipped if not name.startswith(it[0])]
            if step.follows:
                self.follow(step)
        elif method != "sleep" and any(name.startswith(it) for it, _ in self.skipped):
            # The job had not passed the sleep after all.
            self.scheduler.end()
            raise Unwind
        self.scheduler.begin(step)
        step.expects_drop = bool(caller.task) and step.id in self.history.dropped
        if trial := self.history.trials.get(step.id):
            later = [it for it in reversed(trial.later) if not scope.is_beside(it.name)]
            self.scheduler.trials[step] = trial._replace(later=later)
        return step

    def _may_stay(self) -> bool:
        """The end of a pass decides what becomes of failures."""
        has_failures = self.open_failures or self.branch_errors
        return self.history.may_stay and not (has_failures or self.attempt.is_stopping())

    def _must_hand_over(self) -> bool:
        """A release would free the locks of a job between two steps."""
        has_begun = self.writer.added or self.children_started
        return bool(has_begun and self.attempt.is_stopping() and not self.attempt.task.get("locks"))

    def _drop(self, step: Step) -> None:
        """Makes sure that a later pass does not end the step, and take another branch."""
        history, turn = self.history, self.scheduler.turn
        if self.scheduler.is_over:
            return
        if step.id.method != "run":
            if (not turn or turn.is_loose) and step.id not in history.dropped:
                self._dropped.append(step.id)
        elif step.has_run or not (step.id in history.results or step.id in history.failures):
            reason = "the function has cancelled it: put a timeout inside the run"
            value = {"type": "CancelledError", "message": reason}
            step.failure = step.id.record("failure", value, digest=step.digest)
            self.open_failures[step] = None
            self._note(step)

    def _note(self, step: Step) -> None:
        # An earlier pass may have left a note without its failure.
        if step.caller.task and (len(self.scheduler.open) > 1 or step.id in self.history.notes):
            self._notes.append([*step.id, self.handed])

    def _note_code(self) -> list[NewRecord]:
        if (code := self.identities.code()) == self.history.code:
            return []
        self.history.code = code
        return [NewRecord.of("result", AGAIN, {"steps": [], "code": code})]

    def _require(self, record: NewRecord) -> None:
        self.writer.add(record)
        self._barrier = self.writer.added


def package_of(declared: Declared) -> str:
    """Returns the top-level package of a function."""
    return str(getattr(declared.function, "__module__", "")).partition(".")[0]
