"""Runs generated pods under the kubelet and under our agent, and compares what they see and what happens to them."""
