"""The index gives the answers of a scan."""

from hypothesis import given
from hypothesis import strategies as st

from steersman_control.insight.health.labelindex import LabelIndex

LABELS = st.dictionaries(st.sampled_from("abc"), st.sampled_from("xy"))


@given(st.lists(LABELS, max_size=8), LABELS)
def test_the_index_agrees_with_a_scan(label_sets, asked):
    index = LabelIndex((labels, number) for number, labels in enumerate(label_sets))
    assert index.with_all(asked) == [n for n, labels in enumerate(label_sets) if asked.items() <= labels.items()]
    assert index.within(asked) == [
        n for n, labels in enumerate(label_sets) if labels and labels.items() <= asked.items()
    ]
