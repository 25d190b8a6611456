"""The built-in image registry: pushed images are stored on the members' disks, and any member serves them to nodes.

    contents.py    layers, configurations and manifests by their digests, in this member's data directory
    names.py       maps tags to digests, in the store, so that all members agree
    history.py     decides which replaced images of a tag are kept
    usage.py       finds the digests that workloads name
    tags.py        looks up a tag as a pod would, for `steer why`
    eviction.py    deletes replaced images when a push needs their space
    scopes.py      decides which namespace may use which images and blobs
    manifests.py   parses manifests and indexes
    peers.py       replicates blobs between members
    service.py     the registry, built from these parts

A tag is written only after a majority of the members has all of its blobs, so the loss of a disk loses no image.
`control/steersman_control/api/rest/images.py` serves the registry over the OCI distribution API, for Docker, Podman and
containerd.
"""
