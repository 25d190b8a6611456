"""Horizontal autoscaling: computes the desired number of pods from metrics.

`proposals` and `replicas` turn one metric into a replica count. `behaviour` stabilizes that count and limits its rate of
change. These modules are pure: they use no clock and no I/O, and return a reason with every result.
"""
