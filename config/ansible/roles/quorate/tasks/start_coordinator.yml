---
- name: Read the configuration of this host's server
  ansible.builtin.slurp:
    src: "/etc/quorate/{{ 'consul.hcl' if quorate_coordinator == 'consul' else 'etcd/' ~ quorate_new.node ~ '.env' }}"
  delegate_to: "{{ quorate_primary }}"
  register: quorate_server_file
  failed_when: false  # etcd runs on an odd number of hosts

- name: Read the coordinator's credentials
  ansible.builtin.shell:
    cmd: set -euo pipefail; shopt -s nullglob; tar -cz coordinator-c* consul-gossip.* | base64
    chdir: /etc/quorate
    executable: /bin/bash
  register: quorate_credentials
  when: quorate_new.role == 'primary'
  changed_when: false
  no_log: true

- name: Configure and start the server
  when: quorate_server_file.content is defined
  block:
    - name: Install the CA, from which the server gets its certificate when it starts
      ansible.builtin.shell:
        cmd: set -euo pipefail; mkdir -p /etc/quorate; base64 -d | tar -C /etc/quorate -xz
        stdin: "{{ hostvars[quorate_primary].quorate_credentials.stdout }}"
        executable: /bin/bash
      when: quorate_new.role != 'primary'
      changed_when: true
      no_log: true

    - name: Install the configuration
      ansible.builtin.copy:
        content: "{{ quorate_server_file.content | b64decode }}"
        dest: "{{ '/etc/consul.d/consul.hcl' if quorate_coordinator == 'consul' else '/etc/default/etcd' }}"
        mode: "0644"

    - name: Start the server
      ansible.builtin.systemd:
        name: "{{ quorate_coordinator }}"
        state: restarted
        enabled: true
        no_block: true

- name: Wait until the servers have a leader
  ansible.builtin.command:
    cmd: quorate coordinator run {{ 'consul operator raft list-peers' if quorate_coordinator == 'consul' else 'etcdctl endpoint health' }}
  register: quorate_server
  until: quorate_server.rc == 0
  retries: "{{ (quorate_timeout_s | int / 2) | int }}"
  delay: 2
  when: quorate_new.role == 'primary'
  changed_when: false
