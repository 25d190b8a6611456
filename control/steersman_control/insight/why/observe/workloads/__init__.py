"""Deployments, StatefulSets, DaemonSets, Jobs and CronJobs."""
