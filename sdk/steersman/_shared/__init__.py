"""Code that the servers, the lab and the command line share. It is not part of the SDK."""
