"""Which queries are refused. tests/integration/autoscale compares the accepted ones with a real Prometheus."""

import pytest

from steersman_control.promql.confinement import confine
from steersman_control.promql.literals import QueryError


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("jobs # of {all} 'queues", '{namespace="shop",__name__="jobs"}'),
        ("a:1_0 > 1_000.5_0", '{namespace="shop",__name__="a:1_0"} > 1000.5'),
        ("1 + 2", "vector(1.0 + 2.0)"),
        (r'{"a.b", "c d"=~`\d"`}', r'{namespace="shop",__name__="a.b","c d"=~`\d"`}'),
        ('jobs{namespace=~"shop|bank"}', '{namespace="shop",__name__="jobs",namespace=~"shop|bank"}'),
        ('sum by ("a) or b #") (x)', 'sum by ("a) or b #") ({namespace="shop",__name__="x"})'),
        ("topk(scalar(a), b)", 'topk(scalar({namespace="shop",__name__="a"}), {namespace="shop",__name__="b"})'),
        ("max_over_time(a[5m:] offset 1w)", 'max_over_time({namespace="shop",__name__="a"}[5m:] offset 7d)'),
    ],
)
def test_every_selector_gets_the_namespace(query, text):
    assert confine(query, "shop").text == text


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("", "valid PromQL"),
        ("sum(jobs", "valid PromQL"),
        ("rate(jobs)", "valid PromQL"),
        ("jobs & 1", "valid PromQL"),
        ("jobs[5m]", "instant vector"),
        ('"text"', "instant vector"),
        ('jobs{a="b}', "does not end"),
        (r'jobs{a=~"\d"}', "between backticks"),
        ('jobs{a="\ufffd"}', "character"),
        ('jobs{a=~"("}', "regular expressions: missing"),
        ('label_replace(jobs, "a", "", "b", ("("))', "regular expressions"),
        (r"jobs{a=~`(\pL{50}){4}`}", "regular expressions"),
        ('jobs{namespace="bank"}', "only the series of namespace shop"),
        (r'jobs{"n\x61mespace"!~"s.*"}', "only the series of namespace shop"),
        ('jobs{a="1" or b="2"}', "between braces"),
        ("info(jobs)", "other namespaces"),
        ("limitk(1, jobs)", "experimental"),
        ("a + fill(0) b", "experimental"),
        ("jobs @ 100", "@"),
        ("max_over_time(jobs[5m:] @ end())", "@"),
        ("jobs offset -1m", "negative"),
        ("jobs offset 8d", "at most 7d"),
        ("jobs offset 1e30", "out of range"),
        ("jobs offset 9999999y", "must"),
        ("rate(jobs[61m])", "at most 1h"),
        ("max_over_time(rate(jobs[40m])[40m:1m])", "at most 1h"),
        ("max_over_time(jobs[1h:1s])", "steps"),
        ("max_over_time(max_over_time(jobs[1m:1s])[1m:1s])", "steps"),
        ("label_join(" * 4 + "jobs" + ', "a", "", "a", "a", "a")' * 4, "copy a label"),
        ("label_replace(" * 4 + "jobs" + r', "a", "$1\x241$1", "a", "(.*)")' * 4, "copy a label"),
        ("-" * 100 + "jobs", "operators"),
        ("j" * 2001, "2000 characters"),
    ],
    ids=lambda value: ascii(value[:40]),
)
def test_refusal_gives_its_reason(query, reason):
    with pytest.raises(QueryError, match=reason):
        confine(query, "shop")
