"""Runs a journey on hosts that are up, and reports its verdict. It must run in the network namespace of their switch."""

from __future__ import annotations

import json
import pickle
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final

from tests.e2e.journey import ending, plan, verdict
from tests.e2e.journey.cluster import Cluster
from tests.e2e.journey.observer import Observer
from tests.e2e.journey.opening import turn_everything_on, wait_until_served
from tests.e2e.journey.owner import GaveUpError, Journey, Owner
from tests.e2e.journey.plan import STEPS, Pair
from tests.e2e.journey.record import APPLICATIONS, SHOP, SITE, Disruption, Kind, Record, StepRun
from tests.e2e.journey.shop import shipping
from tests.e2e.journey.shop.project import open_shop
from tests.e2e.journey.timeline import timeline
from tests.e2e.journey.visitors import visiting, visitors_of
from tests.e2e.monitored.receiver import receiving
from tests.e2e.timelines import Harm, line, summarize

SHORT_DELAY_S: Final = 15  # until a step begins, if only the shop runs


@dataclass(frozen=True, slots=True)
class Options:
    """With `rounds`, only those run. Otherwise new rounds begin for `minutes`. `tried` has the pairs of earlier runs.

    With `releases`, only the shop runs, and new rounds begin until so many were shipped.
    """

    seed: int
    minutes: float
    rounds: list[list[str]]
    tried: set[Pair]
    releases: int = 0


def travel(cluster: Cluster, options: Options) -> bool:
    """Run a journey, and return whether it found no harm."""
    with receiving(cluster.topology) as receiver:
        shop = open_shop(cluster)
        if not options.releases:
            turn_everything_on(cluster, receiver)
        record = Record(time.time(), is_monitored=not options.releases)
        shop.promise(record)
        visitors = visitors_of(cluster, record, [SHOP] if options.releases else APPLICATIONS.values())
        wait_until_served(cluster, visitors)
        record.began = time.time()
        # The site had no visitors during the opening, so its autoscaler may be about to stop it.
        record.disruptions.append(Disruption(record.began, Kind.ASLEEP, SITE.name, ended=record.began))
        journey = Journey(cluster, record, receiver, Observer(cluster, receiver, record), visitors, shop)
        rounds: list[list[str]] = []
        try:
            with journey.observer.running(), visiting(list(visitors.values())):
                for names in _rounds(journey, options):
                    rounds.append(names)
                    if not _run_round(journey, names, f"{options.seed} {len(rounds)}"):
                        break
                    _write_timeline(journey, [])
                else:
                    last = shipping.expect_only_current if options.releases else ending.expect_health
                    _run_guarded(journey, "ending", last, Random(0))
        finally:
            record.ended = time.time()
            is_harmless = _report(journey, options, rounds)
    return is_harmless


def _rounds(journey: Journey, options: Options) -> Iterator[list[str]]:
    if options.rounds:
        yield from options.rounds
        return
    draw = Random(f"journey {options.seed}")
    if options.releases:
        while journey.shop.shipped < options.releases:
            yield plan.next_release_round(draw)
        return
    tried = set(options.tried)
    while time.time() < journey.record.began + 60 * options.minutes:
        names = plan.next_round(STEPS, tried, draw)
        tried |= plan.pairs_of(names)
        yield names


def _run_round(journey: Journey, names: list[str], seed: str) -> bool:
    """Return whether all steps came to their end. Otherwise the cluster's state is not known."""
    draw = Random(seed)
    journey.observer.is_dashboard_open = True
    for visitor in journey.visitors.values():
        visitor.entry = draw.choice(journey.cluster.nodes)
    Owner(journey, "ROUND", draw).say(" + ".join(names))

    def run(name: str) -> bool:
        random = Random(f"{seed} {name}")
        if journey.record.is_monitored:
            journey.interrupted.wait(random.uniform(0, STEPS[name].delay_s))
        elif len(names) > 1:
            journey.interrupted.wait(random.uniform(0, SHORT_DELAY_S))
        journey.record.steps.append(step := StepRun(time.time(), name))
        try:
            return _run_guarded(journey, name, STEPS[name].run, random)
        finally:
            step.ended = time.time()

    with ThreadPoolExecutor(len(names)) as pool:
        try:
            outcomes = list(pool.map(run, names))
        except KeyboardInterrupt:
            journey.interrupted.set()
            raise
    return all(outcomes) and _run_guarded(journey, "reading", ending.read_rows, draw)


def _run_guarded(journey: Journey, name: str, function: plan.Function, random: Random) -> bool:
    owner = Owner(journey, name, random)
    try:
        function(owner)
    except GaveUpError:
        return False
    except Exception as error:
        owner.harm("the step failed", f"{name}: {error!r}"[:200], traceback.format_exc())
        return False
    return True


def _report(journey: Journey, options: Options, rounds: list[list[str]]) -> bool:
    record = journey.record
    directory = journey.cluster.directory
    (directory / "record.pickle").write_bytes(pickle.dumps(record))
    harms = verdict.harms(record)
    _write_timeline(journey, harms)
    if not options.releases:
        _report_pairs(directory, plan.covered_pairs(record.steps), options.tried)
    failed = sum(bool(request.error) for request in record.requests)
    print(
        f"{len(record.steps)} steps in {(record.ended - record.began) / 60:.0f} minutes; {journey.shop.shipped} releases; "
        f"{failed} of {len(record.requests)} requests failed; {len(journey.receiver.messages)} messages"
    )
    new: list[Harm] = []
    for harm in harms:
        if not verdict.known_reason(record, harm):
            new.append(harm)
    for reason in sorted({verdict.known_reason(record, harm) for harm in harms} - {""}):
        print(f"known fault: {reason}")
    for when, text in summarize(new):
        print(line(when, text, record.began))
    print(f"{len(new)} harms; timeline: {directory / 'timeline.txt'}")
    if new:
        steps = f"--steps {' '.join('+'.join(names) for names in rounds)}"
        print(
            f"repeat it with: --seed {options.seed} {f'--releases {options.releases}' if options.releases else steps}"
        )
    return not new


def _write_timeline(journey: Journey, harms: list[Harm]) -> None:
    text = timeline(journey.record, harms, list(journey.observer.events.values()))
    (journey.cluster.directory / "timeline.txt").write_text(text)


def _report_pairs(directory: Path, covered: set[Pair], tried: set[Pair]) -> None:
    possible = plan.possible_pairs(STEPS)
    left = possible - covered - tried
    (directory / "pairs.json").write_text(json.dumps(sorted(covered)))
    for title, pairs in (("covered", covered), ("left", left)):
        print(f"pairs {title}: {len(pairs)} of {len(possible)}")
        for name in sorted({first for first, _ in pairs}):
            print(f"  {name}: {', '.join(sorted(second for first, second in pairs if first == name))}")
