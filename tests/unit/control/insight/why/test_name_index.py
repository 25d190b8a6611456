"""The index of names gives what a comparison with every name gives."""

import random

import pytest

from steersman_control.insight.why.clues import spelling
from steersman_control.insight.why.clues.names import INDEXED_LETTERS, Names

CHARACTERS = "aabbc1A-_"  # so few that many names are similar


def edited(name, entropy):
    index = entropy.randrange(len(name) + 1)
    start, rest, new = name[:index], name[index:], entropy.choice(CHARACTERS)
    return start + entropy.choice((rest[1:], new + rest, new + rest[1:], rest[:2][::-1] + rest[2:]))


@pytest.mark.parametrize("start", ["", "web-", "x" * (INDEXED_LETTERS - 3)])
def test_the_similar_names_are_those_of_a_full_comparison(start):
    entropy = random.Random(0)
    existing = {start + "".join(entropy.choices(CHARACTERS, k=entropy.randrange(1, 9))) for _ in range(100)}
    names = Names(existing)
    with_matches = 0
    for name in sorted(existing):
        typo = edited(name, entropy)
        expected = sorted(other for other in existing if spelling.is_similar(typo, other))
        assert names.similar(typo) == expected
        with_matches += bool(expected)
    assert with_matches > len(existing) // 4


@pytest.mark.parametrize("missing", ["payments-settings", "old-payments-config", "billingpayments-config"])
def test_a_loosely_similar_name_is_found_among_many(missing):
    others = (f"{letter}{number}-config" for letter in "abopz" for number in range(20))
    assert Names(("payments-config", *others)).closest(missing) == "payments-config"
