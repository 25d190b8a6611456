"""The behaviour of a simulated pod. `steer whatif`, both kinds of test cluster and the benchmarks' nodes share it.

`pod` and `container` are state machines without I/O, which build their status with the agent's own code. `host` says
what they assume about their node, and `rules` lets a test decide what a container does.
"""
