# An example for `steer-control run --autoscaler-metrics`. Applications' metrics need no rule (docs/guides/autoscale.md).
prometheus: http://monitoring:9090
