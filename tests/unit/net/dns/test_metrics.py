"""The DNS server's report, as the agent exports it."""

from steersman_net.dns.metrics import QueryMetrics
from steersman_net.metrics import RelayedMetrics


def test_the_agent_exports_the_counts_of_the_dns_server() -> None:
    metrics, relayed = QueryMetrics(), RelayedMetrics()
    for rcode, seconds in ((0, 0.00005), (0, 0.25), (3, 0.25), (9, 3.0)):
        metrics.count(rcode)
        metrics.observe(seconds)

    relayed.text = metrics.text()
    queries, durations = relayed.collect()

    assert (queries.type, durations.type) == ("counter", "histogram")
    assert {sample.labels["rcode"]: sample.value for sample in queries.samples} == {
        "NOERROR": 2,
        "NXDOMAIN": 1,
        "OTHER": 1,
    }
    values = {sample.labels.get("le", sample.name): sample.value for sample in durations.samples}
    assert [values[bound] for bound in ("5e-05", "0.1", "0.5", "2.0", "+Inf")] == [1, 1, 3, 3, 4]
    assert (values["steersman_dns_seconds_count"], values["steersman_dns_seconds_sum"]) == (4, 3.50005)
