"""Horizontal autoscaling: how many pods a measured load asks for.

`proposals` and `replicas` turn one metric into a number of pods, `behaviour` bounds and steadies how that number may
change. Both are arithmetic: no clock, no I/O, and every answer comes with its reason.
"""
