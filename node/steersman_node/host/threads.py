"""The threads behind `isolation.in_thread`. A job never waits for another one, which may hang on a dead disk.

A job goes to an idle thread, or else to a new one. `ThreadPoolExecutor` cannot serve here: it waits for a hung thread
at exit, keeps the threads of a burst for ever, and would reuse a thread that has changed its namespaces.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from queue import Empty, SimpleQueue
from typing import Final

IDLE_S: Final = 5.0  # a thread exits after this long without a job, so that an idle agent keeps no stacks

Job = Callable[[], None]

_idle: list[SimpleQueue[Job]] = []  # the inbox of each idle thread, the most recently used one last
_current = threading.local()

os.register_at_fork(after_in_child=_idle.clear)


def submit(job: Job) -> None:
    """Start a job, which must not raise. Raises RuntimeError if the host cannot start another thread."""
    try:
        inbox = _idle.pop()
    except IndexError:
        inbox = SimpleQueue()
        threading.Thread(target=_serve, args=(inbox,), name="blocking calls", daemon=True).start()
    inbox.put(job)


def retire() -> None:
    """Let the calling thread exit after its job. Call this before changing the thread's namespaces or root."""
    _current.is_retired = True


def _serve(inbox: SimpleQueue[Job]) -> None:
    _current.is_retired = False
    job: Job | None = inbox.get()
    while job is not None:
        job()
        del job  # an idle thread must not keep the arguments alive
        job = None if _current.is_retired else _next_job(inbox)


def _next_job(inbox: SimpleQueue[Job]) -> Job | None:
    _idle.append(inbox)
    try:
        return inbox.get(timeout=IDLE_S)
    except Empty:
        try:
            _idle.remove(inbox)
        except ValueError:  # `submit` has just chosen this thread
            return inbox.get()
        return None
