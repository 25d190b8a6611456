"""The scheduler: which node each pod runs on.

    watch caches ─► queue ─► decide(nodes, pods) ─► Decision(node | refusals) ─► bindings and conditions, in one batch

`nodes.py` keeps the cluster in NumPy arrays, with one row per node. Each filter (`filters/`) checks all nodes at once and
returns those that it rejects, with reasons. Each score (`scores/`) rates the feasible nodes. `decide.py` combines them
without I/O, and `service.py` is the loop around it. `explain.py` formats the message for an unschedulable pod, and
`preempt.py` chooses the pods to preempt.

Supported: resource requests, host ports, nodeName, nodeSelector, node affinity, taints and tolerations, topology spread
constraints, pod affinity and anti-affinity, default spreading, volumes, image locality, priority and preemption.
`tests/differential/scheduling` compares the decisions with kube-scheduler's.
"""
