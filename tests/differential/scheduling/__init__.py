"""Plays generated situations on kube-scheduler and on a member, and compares their decisions."""
