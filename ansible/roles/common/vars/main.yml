# Where the release that is being installed lies on the host.
common_target: "{{ steersman_home }}/releases/{{ common_release[2] }}"
# Which unit reads which files: when it started before they changed, an interrupted run left its restart to be done.
common_readers:
  chrony: [/etc/chrony/conf.d/steersman.conf]
  containerd: [/etc/containerd/config.toml] # containers outlive it: each has a process of its own that watches it
  steersman-control:
    - /etc/systemd/system/steersman-control.service
    - "{{ steersman_home }}/current"
    - "{{ steersman_etc }}/pki/ca.crt"
    - "{{ steersman_etc }}/pki/ca.key"
  steersman-node: [/etc/systemd/system/steersman-node.service, "{{ steersman_home }}/current"]
  systemd-modules-load: [/etc/modules-load.d/steersman.conf]
  systemd-sysctl: [/etc/sysctl.d/90-steersman.conf]
