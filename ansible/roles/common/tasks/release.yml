# The release is unpacked beside the one in use. Ansible's own `unarchive` reads the whole archive three times and touches
# every file once more, which takes minutes on an emulated machine.
- name: Check that the release fits on the disk
  ansible.builtin.assert:
    that: common_look.home_free_mib >= common_look.release_mib
    fail_msg: >-
      {{ inventory_hostname }}: only {{ common_look.home_free_mib }} MiB are free for {{ steersman_home }}: at least
      {{ common_look.release_mib }} MiB are required
    quiet: true
  when: common_release.id not in common_look.releases

- name: Copy the release to the host
  ansible.builtin.copy:
    src: "{{ common_release.archive }}"
    dest: "{{ steersman_home }}/releases/" # is created if necessary
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: common_release.id not in common_look.releases and not ansible_check_mode

- name: Unpack the release
  ansible.builtin.shell: # noqa: command-instead-of-module - see above
    cmd: |
      set -e
      umask 022
      cd {{ steersman_home | quote }}/releases
      clean_up() { rm -rf {{ common_release.id }}.part {{ common_release.archive | basename | quote }}; }
      trap clean_up EXIT
      rm -rf {{ common_release.id }} {{ common_release.id }}.part
      mkdir {{ common_release.id }}.part
      tar -xzf {{ common_release.archive | basename | quote }} --no-same-owner -C {{ common_release.id }}.part
      sync --file-system .
      mv {{ common_release.id }}.part {{ common_release.id }}
    creates: "{{ steersman_home }}/releases/{{ common_release.id }}/VERSION"
  when: common_release.id not in common_look.releases
