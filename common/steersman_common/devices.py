"""How an agent reports a container that waits for a device. `steer why` recognizes these texts."""

from typing import Final

DEVICE_UNAVAILABLE: Final = "DeviceUnavailable"  # the reason of the waiting container
TOO_FEW_DEVICES: Final = "requested number of devices unavailable"  # starts its message, as in the kubelet
