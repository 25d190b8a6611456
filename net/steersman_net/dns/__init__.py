"""The cluster's DNS server, which runs on every node in a process of its own."""
