"""Prometheus' configuration and alerting rules."""
