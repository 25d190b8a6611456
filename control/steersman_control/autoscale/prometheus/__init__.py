"""Custom and external metrics from Prometheus.

`source` is the entry point. It answers a metric with the autoscaler's `ownquery`, one of the operator's `rules`, or by `lookup`.
If Prometheus is down, times out, or returns an invalid or empty result, the metric is unavailable. Only an unused counter
counts as zero (`idleness`), and a total that lacks a target says so (`scrapes`).
"""
