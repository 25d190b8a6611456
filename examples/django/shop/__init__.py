"""A shop that stores orders in PostgreSQL, and queues them in Redis for its worker."""
