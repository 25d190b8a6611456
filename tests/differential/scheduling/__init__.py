"""Plays generated situations on kube-scheduler and on a member, and compares their decisions.

A situation has two to four nodes with pods, and one to four pending pods. Its themes are resources, node affinity,
taints, ports, pod affinity, spreading, volumes and preemption. The pods arrive one after the other. While one of them
waits, preempted pods finish terminating, or pods and nodes change. After each write, the tester compares each pod's
node, its nominated node, and the victims.

A situation ends at its first difference. kube-scheduler's logged scores tell a tie from a real difference. Any other
difference fails the run if it repeats, or if more than 5% of the situations have one that does not. `accepted.py` has a
rule for each accepted difference.

The member's scheduler runs without its back-off. No situation has an unreachable node or a running CSI driver.
"""
