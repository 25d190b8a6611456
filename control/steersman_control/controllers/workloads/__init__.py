"""Controllers of workloads (Deployments, StatefulSets, DaemonSets, Jobs) and of their autoscalers, budgets and quotas."""
