# Hosts without a network may have everything already (scripts/build-box), so apt is asked only for what is missing.
# The script fails rather than remove a package or upgrade a protected one. Ansible gives it a terminal, so it needs --yes.
- name: Install the missing packages
  ansible.builtin.script: install-packages.sh --yes --start-services {{ packages_missing | join(' ') }}
  when: packages_missing | length > 0
