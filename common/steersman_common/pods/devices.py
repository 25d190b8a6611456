"""How an agent reports a container that waits for a device. `steer why` recognizes the reason."""

from typing import Final

DEVICE_UNAVAILABLE: Final = "DeviceUnavailable"  # the reason of the waiting container
# The start of the container's message, as in the kubelet.
TOO_FEW_DEVICES: Final = "requested number of devices unavailable"
