"""The command line: `python -m tests.differential.scheduling --help`."""

from __future__ import annotations

import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import click

from tests.differential import servers
from tests.differential.scheduling import planes
from tests.differential.scheduling.accepted import ACCEPTED
from tests.differential.scheduling.comparison import ERROR, SAME, TIE, UNLISTED, UNREPEATED, compare

UNREPEATED_SHARE_MAX = 0.05


@click.command(context_settings={"show_default": True})
@click.argument("seeds", nargs=-1, type=int)
@click.option("--seed", default=0, help="Seed of the first situation. The others follow it.")
@click.option("--situations", default=100, type=click.IntRange(1), help="Number of situations.")
@click.option("--verbose", is_flag=True, help="Also print ties and accepted differences.")
def main(seeds: tuple[int, ...], seed: int, situations: int, verbose: bool) -> None:
    """Compare our scheduler with kube-scheduler, on SEEDS or on a range of seeds. Fails on an unlisted difference."""
    servers.enter_closed_network()
    verdicts: Counter[str] = Counter()
    with planes.running() as both, ThreadPoolExecutor(1) as pool:
        for number in seeds or range(seed, seed + situations):
            result = compare(both, pool, number)
            verdicts[result.verdict] += 1
            if result.verdict not in (SAME, TIE, *ACCEPTED) or (verbose and result.detail):
                print(f"seed {number}, {result.verdict}: {result.detail}", flush=True)
    for verdict, number in verdicts.most_common():
        reason = f": {ACCEPTED[verdict].reason}" if verdict in ACCEPTED else ""
        print(f"{number:5} {verdict}{reason}")
    is_flaky = verdicts[UNREPEATED] > UNREPEATED_SHARE_MAX * verdicts.total()
    sys.exit(bool(verdicts[UNLISTED] or verdicts[ERROR] or is_flaky))


if __name__ == "__main__":
    main(prog_name="python -m tests.differential.scheduling")
