"""CSI: volumes of drivers that run as pods, called over their sockets as the kubelet calls them.

`registration` finds the drivers, `request` says what a pod wants of one, `plugin` takes the steps in their order, and
`records` remembers how far they came. `manager` connects all of this to the agent.
"""
