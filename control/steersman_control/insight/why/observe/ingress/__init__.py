"""Ingresses, Gateways, their certificates, and the way of a request through them."""
