"""Kubernetes' removed in-tree volume plug-ins, and the CSI drivers that replace them."""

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
