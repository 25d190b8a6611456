"""CSI: volumes of drivers that run as pods, called over their sockets as the kubelet calls them.

`registration` discovers drivers, and `request` builds the calls' arguments. `plugin`, `expansion` and `teardown` make the
calls in order, and `records` stores their progress. `manager` connects these to the agent.
"""
