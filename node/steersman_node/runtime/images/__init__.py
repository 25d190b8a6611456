"""Pulls images and stores them in containerd."""
