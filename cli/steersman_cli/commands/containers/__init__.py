"""Commands that run containers or connect to them, such as run, logs and exec."""
