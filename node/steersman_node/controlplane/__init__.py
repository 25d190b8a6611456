"""The agent's connection to the control plane: credentials, the session, status reports and fencing."""
