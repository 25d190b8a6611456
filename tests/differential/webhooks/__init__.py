"""The server that both clusters call back on loopback: admission, conversion and external metrics."""
