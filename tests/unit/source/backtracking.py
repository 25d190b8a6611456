"""Decides from a pattern's structure whether Python's backtracking matcher can need more than linear time.

The pattern becomes an automaton with one state for each character class. Matching is superlinear if some text can be
consumed by a loop, by a later loop, and on the way between them, while the match can still fail (Weber and Seidl's
criterion for unbounded ambiguity). A search adds a loop in front. Most assertions are only assumed to be able to
fail, so some linear patterns are rejected too.
"""

import re
from functools import cache
from itertools import permutations
from re import _compiler, _parser
from typing import NamedTuple

ALPHABET = [*map(chr, range(128)), *"\xa0é…٣"]
EVERYTHING = (1 << len(ALPHABET)) - 1
LONGEST_COUNT = 1024  # a repetition with a higher bound counts as a loop
UNROLLED = 4  # copies of a counted repetition


class Part(NamedTuple):
    """A part of a pattern. After a state in `done`, the rest of the part cannot fail."""

    first: tuple[int, ...] = ()
    last: tuple[int, ...] = ()
    done: tuple[int, ...] = ()
    may_be_empty: bool = True
    always_matches: bool = True


ASSERTION = Part(always_matches=False)


@cache
def _characters(operator, argument, flags):
    """Return the set of characters that a class matches, as bits."""
    matcher = _compiler.compile(_parser.SubPattern(_parser.State(), [(operator, argument)]), flags)
    return sum(1 << index for index, char in enumerate(ALPHABET) if matcher.match(char))


class Automaton:
    def __init__(self):
        self.classes, self.edges = [], []

    def state(self, characters):
        self.classes.append(characters)
        self.edges.append([])
        return Part(*[(len(self.edges) - 1,)] * 3, may_be_empty=False, always_matches=False)

    def join(self, left, right):
        for state in left.last:
            self.edges[state] += right.first
        return Part(
            left.first + right.first * left.may_be_empty,
            right.last + left.last * right.may_be_empty,
            right.done + left.done * right.always_matches,
            left.may_be_empty and right.may_be_empty,
            left.always_matches and right.always_matches,
        )

    def sequence(self, items, flags):
        whole = Part()
        for operator, argument in items:
            whole = self.join(whole, self.item(operator, argument, flags))
        return whole

    def item(self, operator, argument, flags):
        match str(operator):
            case "LITERAL" | "NOT_LITERAL" | "ANY":
                return self.state(_characters(operator, argument, flags))
            case "IN":
                return self.state(_characters(operator, tuple(argument), flags))
            case "SUBPATTERN":
                return self.sequence(argument[3], (flags | argument[1]) & ~argument[2])
            case "BRANCH":
                columns = list(zip(*(self.sequence(branch, flags) for branch in argument[1]), strict=True))
                return Part(*(sum(column, ()) for column in columns[:3]), *map(any, columns[3:]))
            case "GROUPREF_EXISTS":
                return self.join(self.item("BRANCH", (None, [argument[1], argument[2] or []]), flags), ASSERTION)
            case "MAX_REPEAT" | "MIN_REPEAT" | "POSSESSIVE_REPEAT":
                return self.repetition(*argument, flags)
            case "ASSERT" | "ASSERT_NOT" if argument[0] > 0:
                return ASSERTION._replace(first=self.sequence(argument[1], flags).first)
            case "AT" | "ASSERT" | "ASSERT_NOT" | "GROUPREF":
                return ASSERTION
        raise NotImplementedError(operator)

    def repetition(self, least, most, body, flags):
        whole = Part()
        for number in reversed(range(1 if most > LONGEST_COUNT else min(most, UNROLLED))):
            whole = self.join(self.sequence(body, flags), whole)
            if number >= least:
                whole = whole._replace(may_be_empty=True, always_matches=True)
        if most > LONGEST_COUNT:
            self.join(whole, whole)
        return whole

    def before(self, items, flags):
        """Return the characters after which a search can start to match."""
        operator, argument = items[0] if items else ("", None)
        if str(argument) in ("AT_BEGINNING", "AT_BEGINNING_STRING"):
            return 1 << ord("\n") if flags & re.MULTILINE else 0
        if str(operator) == "ASSERT_NOT" and argument[0] < 0 and len(argument[1]) == 1:
            return EVERYTHING & ~self.classes[self.sequence(argument[1], flags).first[0]]
        return EVERYTHING

    def steps(self, states, done):
        """Yield where three paths can be after they consume the same character."""
        early, middle, late = (self.edges[state] for state in states)
        for c in set(late) - done:
            for b in middle:
                if common := self.classes[b] & self.classes[c]:
                    yield from ((a, b, c) for a in early if common & self.classes[a])


def _reachable(start, successors):
    seen, pending = set(), [start]
    while pending:
        new = set(successors(pending.pop())) - seen
        seen |= new
        pending += new
    return seen


def is_linear(pattern, flags=0, method="search"):
    parsed, automaton = _parser.parse(pattern, flags), Automaton()
    flags = parsed.state.flags
    whole = automaton.sequence(parsed, flags)
    done = set() if method == "fullmatch" else set(whole.done)
    if method not in ("match", "fullmatch"):
        skipped = automaton.state(EVERYTHING)
        automaton.join(skipped, skipped)
        automaton.join(automaton.join(skipped, automaton.state(automaton.before(parsed, flags))), whole)
    edges = automaton.edges
    loops = {state: after for state in range(len(edges)) if state in (after := _reachable(state, edges.__getitem__))}
    for state in loops.keys() - done:  # nested loops, as in (a+)+
        if any(edges[state].count(target) > 1 and state in loops.get(target, ()) for target in edges[state]):
            return False
    return not any(
        (early, late, late) in _reachable((early, early, late), lambda states: automaton.steps(states, done))
        for early, late in permutations(loops, 2)
        if late in loops[early] and late not in done and automaton.classes[early] & automaton.classes[late]
    )
