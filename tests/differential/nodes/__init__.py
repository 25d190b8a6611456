"""Runs generated pods under the kubelet and under our agent, and compares what they see and what happens to them.

Each cluster has an isolated host with its own registry, and no route to the outside.

- With an even seed, the pod prints what it sees, and exits: arguments, variables, user, capabilities, mounts, files,
  cgroup limits and sysctls.
- With an odd seed, the pod runs, fails, is changed and is deleted. The probes' requests, the logs, and the order of
  starts, hooks and signals are compared.
- For all pods, so are the status at each stage, the reasons of the events, and every field of the OCI specs that runc
  gets.

A pod that differs runs once more on both clusters. A difference fails the run if it repeats and is not in
`tests/differential/nodes/accepted.toml`. The wording of errors is not compared, and neither are eviction, CSI, NFS and
block volumes.

To test another field, add a row in `tests/differential/nodes/rows/`. A unit test fails if a field of the pod's spec has
neither a row nor a reason in `tests/differential/nodes/omitted.toml`.
"""
