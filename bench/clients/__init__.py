"""Compares the SDK with lightkube, kr8s, the official client and kopf: the length of six programs, and speed."""
