"""The order of versions, which is that of their numbers and not of their text."""

from itertools import pairwise

from steersman.version import VERSION
from steersman_common.cluster import versions
from steersman_common.cluster.versions import Build
from tests.support.releases import RELEASES


def test_builds_are_ordered_by_their_numbers():
    ordered = ["0.2.0", "0.9.0.dev0", "0.9.0", "0.9.1", "0.10.0.dev0", "0.10.0", "0.11.0.dev0", "1.0.0"]
    for older, newer in pairwise(ordered):
        assert Build.parse(older) < Build.parse(newer)


def test_this_build_is_not_older_than_any_release():
    assert Build.parse(VERSION) >= max(map(Build.parse, RELEASES))


def test_an_agent_of_0_10_is_newer_than_one_of_0_9():
    assert versions.of_agent("v1.37.0+steersman.0.10.0.dev0") > versions.of_agent("v1.37.0+steersman.0.9.0")
