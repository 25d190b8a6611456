"""What the API and the agents' sessions share to serve calls: gRPC authentication, streams, pacing and request metrics."""
