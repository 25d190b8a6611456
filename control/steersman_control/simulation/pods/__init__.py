"""The behaviour of a simulated pod. `steer whatif`, both kinds of test cluster and the benchmarks' nodes share it.

`pod` and `container` are state machines without I/O, which build their status with the agent's own code. `host` says
what they assume about their node, and `rules` lets a test decide what a container does.

Without a rule, a test cluster behaves like this:

- A pod gets an address and becomes Ready. Init containers succeed in order, and sidecars keep running.
- The pod of a Job or a Helm hook succeeds. Other pods keep running, even with `restartPolicy: Never`.
- Restart policies, the restart back-off, readiness gates, deadlines, resizes and grace periods work as on a real node.
- Any image can be pulled. Probes and `postStart` hooks succeed at once, and `preStop` hooks are ignored. Host paths and
  runtime handlers are assumed to exist.
- An inline CSI volume needs its CSIDriver object. An unsafe sysctl needs the Node annotation
  `steersman.io/simulate-unsafe-sysctls`.
- A status that a test writes stays until the simulated pod changes. Succeeded and Failed stay for good.
- A claim is bound when its first pod is scheduled, and grows at once. It has no data, so `steer node recover` fails. A
  deleted node's claim needs `steer volume accept-loss`.
- A LoadBalancer Service gets an address from 203.0.113.0/24.
- A node has 32 cores, 128 GiB and room for 250 pods. It reports no usage to autoscalers. A Node that a client creates
  needs only a name.
"""
