"""The default addresses on which the agent listens, by the flag that changes them."""

from typing import Final

METRICS_FLAG, KUBELET_FLAG = "--metrics-listen", "--kubelet-listen"
DEFAULTS: Final = {METRICS_FLAG: "127.0.0.1:10248", KUBELET_FLAG: "0.0.0.0:10250"}  # the kubelet's ports
