"""CSI: volumes of drivers that run as pods, called over their sockets as the kubelet calls them.

`registration` discovers drivers, `request` builds the calls' arguments, `plugin` makes the calls in order, and `records`
stores their progress. `manager` connects these to the agent.
"""
