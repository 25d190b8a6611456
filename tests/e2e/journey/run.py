"""Starts the hosts of a journey, runs it, and reports its verdict."""

from __future__ import annotations

import pickle
import time
import traceback
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final

from tests.e2e.compose import exampleimages
from tests.e2e.journey import ending, plan, steps, verdict  # noqa: F401 - `steps` registers them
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
from tests.e2e.timelines import Harm, line, new_directory, summarize
from tests.support.netns import call_inside

SHORT_DELAY_S: Final = 15  # until a step begins, if only the shop runs


@dataclass(frozen=True, slots=True)
class Options:
    """The names of each round's steps, or else `releases`: only the shop runs, until so many were shipped."""

    seed: int
    rounds: Sequence[list[str]] = ()
    releases: int = 0


def assert_harmless(kind: type[Cluster], options: Options) -> None:
    directory = new_directory("journey")
    exampleimages.download()
    with kind.hosts(directory, is_small=bool(options.releases)) as topology:
        harms = call_inside(topology.switch, travel, kind, topology.name, directory, options)
    assert not harms, "\n".join([f"see {directory / 'timeline.txt'}", *harms])


def travel(kind: type[Cluster], name: str, directory: Path, options: Options) -> list[str]:
    """Run a journey from the switch of the hosts with this name, and return a line for each kind of harm."""
    cluster = kind(name, directory)
    try:
        cluster.open()
        return _travel(cluster, options)
    finally:
        cluster.close()


def _travel(cluster: Cluster, options: Options) -> list[str]:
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
        try:
            with journey.observer.running(), visiting(list(visitors.values())):
                for number, names in enumerate(_rounds(journey, options), 1):
                    if not _run_round(journey, names, f"{options.seed} {number}"):
                        break
                    _write_timeline(journey, [])
                else:
                    last = shipping.expect_only_current if options.releases else ending.expect_health
                    _run_guarded(journey, "ending", last, Random(0))
        finally:
            record.ended = time.time()
            harms = _report(journey, options)
    return harms


def _rounds(journey: Journey, options: Options) -> Iterator[list[str]]:
    yield from options.rounds
    draw = Random(f"journey {options.seed}")
    while options.releases and journey.shop.shipped < options.releases:
        yield plan.next_release_round(draw)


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


def _report(journey: Journey, options: Options) -> list[str]:
    record = journey.record
    directory = journey.cluster.directory
    (directory / "record.pickle").write_bytes(pickle.dumps(record))
    harms = verdict.harms(record)
    _write_timeline(journey, harms)
    if not options.releases:
        _print_pairs(plan.covered_pairs(record.steps))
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
    return [line(when, text, record.began) for when, text in summarize(new)]


def _write_timeline(journey: Journey, harms: list[Harm]) -> None:
    text = timeline(journey.record, harms, list(journey.observer.events.values()))
    (journey.cluster.directory / "timeline.txt").write_text(text)


def _print_pairs(covered: set[Pair]) -> None:
    print(f"pairs of steps that have met: {len(covered)} of {len(plan.possible_pairs(STEPS))}")
    for name in sorted({first for first, _ in covered}):
        print(f"  {name}: {', '.join(sorted(second for first, second in covered if first == name))}")
