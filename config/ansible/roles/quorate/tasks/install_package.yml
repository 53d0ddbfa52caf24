---
- name: Create the directory for the package
  ansible.builtin.file:
    path: "{{ quorate_cache }}"
    state: directory
    mode: "0755"

- name: Upload the package
  ansible.builtin.copy:
    src: "{{ quorate_package }}"
    dest: "{{ quorate_cache }}/new.deb"
    mode: "0644"
  diff: false

# The package restarts a running agent, which keeps its leases. It is kept as the installed one only if that has worked.
- name: Install the package
  ansible.builtin.shell: |
    set -eu
    agent() { systemctl show --property=MainPID --value {{ quorate_agent | quote }}; }
    before=$(agent)
    dpkg --force-confold --install {{ quorate_cache }}/new.deb
    [ "$before" = 0 ] || [ "$(agent)" != "$before" ]
    mv {{ quorate_cache }}/new.deb {{ quorate_cache }}/quorate.deb
  changed_when: true
