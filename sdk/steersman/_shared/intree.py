"""Sources of volumes that once were built into Kubernetes, and the CSI drivers that took their place."""

from __future__ import annotations

from typing import Final

DRIVERS: Final = {
    "awsElasticBlockStore": "ebs.csi.aws.com",
    "azureDisk": "disk.csi.azure.com",
    "azureFile": "file.csi.azure.com",
    "cephfs": "cephfs.csi.ceph.com",
    "cinder": "cinder.csi.openstack.org",
    "gcePersistentDisk": "pd.csi.storage.gke.io",
    "portworxVolume": "pxd.portworx.com",
    "rbd": "rbd.csi.ceph.com",
    "vsphereVolume": "csi.vsphere.vmware.com",
}
