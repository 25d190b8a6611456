"""What CSI drivers and device plug-ins have in common: gRPC over Unix sockets, and registration with the agent."""
