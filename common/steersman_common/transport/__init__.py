"""HTTP and TLS for Steersman's own connections."""
