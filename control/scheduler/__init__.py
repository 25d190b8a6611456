"""The scheduler: which node each pod runs on.

    watch caches ─► queue ─► decide(nodes, pods) ─► Decision(node | refusals) ─► bindings and conditions, in one batch

`nodes.py` keeps the cluster as NumPy arrays, one row per node. A filter (`filters/`) answers for all nodes at once
which it refuses and why; a score (`scores/`) rates all that are left. `decide.py` puts them together and is pure;
`service.py` is the loop around it. `explain.py` writes a refusal as people read it, `preempt.py` says which pods have
to go for a pod that fits nowhere.

Acted on: resource requests, host ports, nodeName, nodeSelector, node affinity, taints and tolerations, topology spread
constraints, pod affinity and anti-affinity, spreading of a controller's pods, priority and preemption. Not acted on:
image locality.
"""
