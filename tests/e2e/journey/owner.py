"""What a step can do: run commands, disrupt things, and expect what the manual promises."""

from __future__ import annotations

import json
import shlex
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from random import Random
from subprocess import CompletedProcess
from textwrap import indent
from typing import Any, Final, NoReturn, TypeVar

from steersman import ApiError
from tests.e2e.journey import excuses, messages
from tests.e2e.journey.cluster import Cluster
from tests.e2e.journey.observer import Observer
from tests.e2e.journey.record import Application, Disruption, Kind, Record
from tests.e2e.journey.shop.project import Shop
from tests.e2e.journey.visitors import Visitor
from tests.e2e.monitored.receiver import Receiver
from tests.e2e.timelines import Harm, line

POLL_S: Final = 2.0
RETRY_S: Final = 10.0
OUTPUT_CHARACTERS: Final = 3000

T = TypeVar("T")


class GaveUpError(Exception):
    """A step cannot go on. Its harm is in the record, unless the journey was interrupted."""


@dataclass(slots=True)
class Journey:
    """What all steps share. `versions` numbers the releases."""

    cluster: Cluster
    record: Record
    receiver: Receiver
    observer: Observer
    visitors: dict[str, Visitor]
    shop: Shop
    interrupted: threading.Event = field(default_factory=threading.Event)
    versions: Iterator[int] = field(default_factory=lambda: count(2))


class Owner:
    """The owner during one step. Only the disruptions of other steps excuse a failed command, or extend a time limit."""

    def __init__(self, journey: Journey, step: str, random: Random) -> None:
        self.journey = journey
        self.cluster = journey.cluster
        self.client = journey.cluster.client
        self.record = journey.record
        self.random = random
        self._step = step
        self._own: list[Disruption] = []

    def say(self, text: str, details: str = "") -> None:
        """Add a line to the timeline. The terminal gets it without the details."""
        now = time.time()
        print(line(now, f"{self._step}: {text}", self.record.began), flush=True)
        self.record.log.append((now, f"{self._step}: {text}\n{indent(details, ' ' * 24)}".rstrip()))

    def harm(self, kind: str, subject: str, details: str = "") -> None:
        self.say(f"{kind}: {subject}", details)
        self.record.harms.append(Harm(time.time(), kind, subject))

    def give_up(self, kind: str, subject: str, details: str = "") -> NoReturn:
        self.harm(kind, subject, details)
        raise GaveUpError

    def pause(self, seconds: float) -> None:
        """Let time pass, such as the length of a fault. To wait for the cluster, use `expect`."""
        if self.journey.interrupted.wait(seconds):
            raise GaveUpError

    @contextmanager
    def disrupting(self, kind: Kind, subject: str = "") -> Iterator[Disruption]:
        """Tell the judge what the block does. It must undo that before it ends."""
        disruption = Disruption(time.time(), kind, subject)
        self._own.append(disruption)
        self.record.disruptions.append(disruption)
        self.say(f"BEGINS {disruption}")
        try:
            yield disruption
        finally:
            disruption.ended = time.time()
            self.say(f"ENDS {disruption}")

    def wait_for_message(self, disruption: Disruption, at_least_s: float = 0) -> None:
        """Let a disruption last until the owner hears of it, or should have. The verdict judges the messages."""
        self.pause(at_least_s)
        while self.record.is_monitored and time.time() <= messages.due(self.record, disruption):
            if messages.is_reported(self.record, disruption, time.time()):
                return
            self.pause(POLL_S)

    # --- commands ---

    def attempt(self, *arguments: str) -> CompletedProcess[str]:
        """Run `steer` once. It may fail, but not crash."""
        began = time.time()
        done = self.cluster.run(*arguments)
        output = (done.stdout + done.stderr)[-OUTPUT_CHARACTERS:]
        self.say(f"steer {shlex.join(arguments)}: exit {done.returncode} after {time.time() - began:.0f} s", output)
        if "\nTraceback" in f"\n{done.stderr}":  # a quoted log is indented
            self.harm("command crashed", " ".join(arguments[:2]))
        return done

    def steer(self, *arguments: str) -> str:
        """Run `steer` until it succeeds, and return its output. The command must be safe to repeat."""

        def run() -> str:
            done = self.attempt(*arguments)
            if done.returncode:
                raise ChildProcessError(done.stderr[-OUTPUT_CHARACTERS:])
            return done.stdout

        return self.insist(f"steer {' '.join(arguments[:2])}", run)

    def data(self, *arguments: str) -> Any:
        return json.loads(self.steer(*arguments, "-o", "json"))

    def insist(self, what: str, action: Callable[[], T]) -> T:
        """Repeat an action for as long as a disruption excuses its failure."""
        while True:
            began = time.time()
            try:
                return action()
            except (ApiError, OSError) as error:
                if not self.may_fail(began):
                    self.give_up("command failed", what, str(error))
            self.pause(RETRY_S)

    def may_fail(self, began: float) -> bool:
        return excuses.command_may_fail(self.record, began, time.time(), self._own)

    # --- promises ---

    def expect(self, what: str, condition: Callable[[], T], within_s: float, poll_s: float = POLL_S) -> T | None:
        """Wait until a condition's answer is true, and return it. It is a harm if that takes too long."""
        began = time.time()
        while True:
            try:
                if answer := condition():
                    self.say(f"{what}, after {time.time() - began:.0f} s")
                    return answer
                problem = repr(answer)
            except (ApiError, AssertionError, OSError) as error:
                problem = str(error)
            if time.time() > excuses.deadline(self.record, began, within_s, self._own):
                self.harm("not in time", what, f"last answer: {problem}")
                return None
            self.pause(poll_s)

    def expect_served(self, app: Application, within_s: float = 0, answer: str = "") -> bool:
        """Wait until an application's visitor is served. The application's own start is added to the time."""
        since = time.time()
        visitor = self.journey.visitors[app.name]
        what = f"{app.name} serves {answer}".strip()
        return bool(self.expect(what, lambda: visitor.was_served(since, answer), within_s + app.start_s))

    # --- nodes ---

    def node_of(self, app: str) -> str:
        """A node that has the application's pod, or that had its last one."""
        placements = [each for each in self.record.placements if each.app == app]
        return max(placements, key=lambda each: each.ended).node

    def any_node(self, *apps: str) -> str:
        """The node of one of these applications, or sometimes any node."""
        present = {placement.app for placement in self.record.placements}
        return self.random.choice(
            [*(self.node_of(app) for app in apps if app in present), self.random.choice(self.cluster.nodes)]
        )

    def lead_visitors_away(self, node: str) -> None:
        for visitor in self.journey.visitors.values():
            if visitor.entry == node:
                visitor.entry = self.random.choice([other for other in self.cluster.nodes if other != node])
