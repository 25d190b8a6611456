"""Performs sequences of steps on two clusters, and compares the responses."""
