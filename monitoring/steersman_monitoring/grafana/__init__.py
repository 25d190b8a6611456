"""Grafana's dashboards and provisioning files."""
