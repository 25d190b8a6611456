"""Prometheus and Grafana for a cluster: their configuration, and the commands that install them."""
