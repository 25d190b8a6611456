storage_export: /srv/steersman # the directory for `shared` volumes, on the host in the inventory's group "storage"
storage_mount_options: nfsvers=4.2,hard # for the nodes' NFS mounts
