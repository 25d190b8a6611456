"""Custom and external metrics from Prometheus.

`source` is the entry point. It answers a metric with one of the operator's `rules` or, without a rule, by `lookup`.
If Prometheus is down, times out, or returns an invalid or empty result, the metric is unavailable. It never counts as zero.
"""
