"""The decisions of `ansible/reboot.yml`. The playbook only updates and reboots hosts between the commands of `steps`."""
