"""Decides when the requests of one connection start.

One read can hold a thousand requests. They start in small groups, so that pings, Raft and other connections get their
turns in between, and so that a client without credentials keeps only a few handlers busy.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final

from aiohttp import hdrs

from steersman_control.api.rest.connection import SLOW_REQUEST_S, Handle
from steersman_control.api.rest.http2 import adapter
from steersman_control.api.rest.http2.limits import UNAUTHENTICATED_HANDLERS
from steersman_control.api.rest.http2.stream import Stream

STARTS_PER_TURN: Final = 16
RETRY_S: Final = 0.005  # while too many running requests are unauthenticated
INITIAL_WINDOW_BYTES: Final = 65535  # a body up to this size arrives without being read


class Starter:
    """The requests that wait for their handlers.

    Args:
        flush_soon: is called after tasks have been created, so that quick responses leave in the turn of their tasks.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, handle: Handle, flush_soon: Callable[[], None]) -> None:
        self._loop = loop
        self._handle = handle
        self._flush_soon = flush_soon
        self._waiting_for_body: dict[Stream, float] = {}  # the deadlines, earliest first
        self._body_timer: asyncio.TimerHandle | None = None  # one for all, because nearly every body arrives at once
        self._ready: deque[Stream] = deque()
        self._unproven: list[Stream] = []  # started requests that may not be authenticated
        self._is_scheduled = False

    def add(self, stream: Stream) -> None:
        """Queue a request. One with a short body first waits for it, because a complete request costs less."""
        length = stream.headers.get(hdrs.CONTENT_LENGTH, "").lstrip("0")  # `int` refuses thousands of digits
        if length and int(length) <= INITIAL_WINDOW_BYTES:
            self._waiting_for_body[stream] = self._loop.time() + SLOW_REQUEST_S
            self._body_timer = self._body_timer or self._loop.call_later(SLOW_REQUEST_S, self._start_overdue)
        else:
            self._ready.append(stream)

    def stop_waiting(self, stream: Stream) -> None:
        """Call this when a request is complete, or its stream is closed."""
        if self._waiting_for_body.pop(stream, None) is not None:
            self._ready.append(stream)

    def start(self) -> None:
        """Start some of the ready requests, and the others in later turns."""
        if self._ready and not self._is_scheduled:
            self._start_group()

    def _start_overdue(self) -> None:
        """Start the requests whose bodies are late, and wait for the next deadline."""
        self._body_timer = None
        for stream, deadline in list(self._waiting_for_body.items()):
            if deadline > self._loop.time():
                self._body_timer = self._loop.call_at(deadline, self._start_overdue)
                break
            self.stop_waiting(stream)
        self.start()

    def _start_group(self) -> None:
        self._unproven = [stream for stream in self._unproven if stream.is_running and not stream.is_authenticated]
        room = min(STARTS_PER_TURN, UNAUTHENTICATED_HANDLERS - len(self._unproven))
        delay_s = 0 if room else RETRY_S
        while self._ready and (room or not self._ready[0].is_open):
            stream = self._ready.popleft()
            if stream.is_open:
                stream.task = self._loop.create_task(adapter.answer(stream, self._handle))
                self._unproven.append(stream)
                room -= 1
        self._flush_soon()
        self._is_scheduled = bool(self._ready)
        if self._is_scheduled:
            self._loop.call_later(delay_s, self._start_group)
