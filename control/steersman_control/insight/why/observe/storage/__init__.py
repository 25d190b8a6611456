"""Claims and volumes: binding, capacity, and the copies of lost data."""
