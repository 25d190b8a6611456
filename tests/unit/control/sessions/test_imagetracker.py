from collections import Counter

from steersman.v1.node_pb2 import ImageOffer, ImageQuery
from steersman_control.sessions.imagetracker import MAX_SOURCES, REFERRAL_BURST, REFERRAL_PERIOD_S, ImageTracker


def find(tracker, node, *avoid, port=10250, now=0.0):
    return tracker.find(node, ImageQuery(key=7, avoid=avoid, port=port), now).node


def test_a_large_rollout_overloads_no_node():
    tracker = ImageTracker(lambda _: "192.0.2.1")
    sources = Counter(find(tracker, f"node-{number}") for number in range(100 * (REFERRAL_BURST + 1)))
    assert sources.pop("") == len(sources) == 100
    assert set(sources.values()) == {REFERRAL_BURST}
    assert find(tracker, "late", now=REFERRAL_PERIOD_S) in sources


def test_only_other_nodes_that_can_serve_are_named():
    tracker = ImageTracker(lambda _: "2001:db8::1")
    assert (find(tracker, "closed", port=0), find(tracker, "a"), find(tracker, "a")) == ("", "", "")
    assert tracker.find("b", ImageQuery(key=7), 0).address == "[2001:db8::1]:10250"
    assert (find(tracker, "b", "a"), find(tracker, "c", "a")) == ("", "b")
    tracker.forget("a")
    tracker.offer("b", ImageOffer(port=10250, keys=[8]))
    assert (find(tracker, "c"), find(tracker, "d")) == ("", "c")


def test_no_source_is_named_across_nat():
    tracker = ImageTracker(lambda _: "192.168.1.10", lambda node: "198.51.100.1" if node.startswith("home") else "")
    assert [find(tracker, node) for node in ("home-1", "vps", "home-2")] == ["", "", "home-1"]


def test_an_offer_that_found_no_room_counts_when_it_is_repeated():
    tracker, offer = ImageTracker(lambda _: "192.0.2.1"), ImageOffer(port=10250, keys=[7])
    others = [f"node-{number}" for number in range(MAX_SOURCES)]
    for node in ("first", *others, "last"):
        tracker.offer(node, offer)
    for node in others:
        tracker.forget(node)
    for node in ("first", "last"):
        tracker.offer(node, offer)
    assert {find(tracker, "a"), find(tracker, "b")} == {"first", "last"}
