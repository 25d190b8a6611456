"""Pods and their containers: images, crashes, probes and ports."""
