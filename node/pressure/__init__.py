"""Node-pressure eviction and resources reserved for the system. See docs/operating/node-pressure.md."""
