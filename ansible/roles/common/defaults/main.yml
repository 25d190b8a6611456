# Packages besides those that the installer adds by itself.
common_packages: >-
  {{ (['prometheus'] if inventory_hostname in groups['monitoring'] | default([]) else [])
  + (['nfs-kernel-server'] if inventory_hostname in groups['storage'] | default([]) else [])
  + (['nfs-common'] if groups['storage'] | default([]) and inventory_hostname in groups['nodes'] | default([]) else []) }}

common_clock_limit_s: 60 # how far a host's clock may be from this machine's

# Set these to replace the installer's defaults, which are in installer/steersman_installer/hostfacts.py and installer/steersman_installer/system.py.
common_kernel_min: null # such as "5.10"
common_disk_min_mib: null
common_modules: null # a list of kernel modules
common_sysctls: null # a mapping of kernel parameters
