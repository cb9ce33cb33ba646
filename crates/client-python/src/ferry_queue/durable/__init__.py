"""Durable steps. `docs/internals/records.md` has the rules of all libraries.

A `Replay` is one pass through a function. Each kind of step is one coroutine (`runs`, `waits`,
`children`), which a thread or an asyncio task executes (`callers`). It looks itself up in the
`History`, and then asks the `Scheduler` for its effect to begin, for its ending to be handed over,
or for the job to wait. `ending` turns the end of the function into that of the attempt.

One lock guards a pass. A step holds it, except while it waits or calls the user's function.
"""
