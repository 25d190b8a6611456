"""Horizontal autoscaling: computes the desired number of pods from metrics.

`proposals` and `replicas` turn one metric into a number of pods, `behaviour` bounds and steadies how that number may
change. Both are arithmetic: no clock, no I/O, and every answer comes with its reason.
"""
