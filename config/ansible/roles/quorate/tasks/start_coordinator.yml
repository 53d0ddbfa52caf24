---
- name: Read the configuration of this host's server
  ansible.builtin.slurp:
    src: "/etc/quorate/{{ 'consul.hcl' if quorate_coordinator == 'consul' else 'etcd/' ~ quorate_new.node ~ '.env' }}"
  delegate_to: "{{ quorate_primary }}"
  register: quorate_server_file
  failed_when: false  # etcd runs on an odd number of hosts

- name: Configure and start the server
  when: quorate_server_file.content is defined
  block:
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
        cmd: "{{ 'consul operator raft list-peers' if quorate_coordinator == 'consul' else quorate_etcd_health }}"
      vars:
        quorate_etcd_health: etcdctl --endpoints {{ quorate_address | regex_replace('^(.*:.*)$', '[\\1]') }}:2379 endpoint health
      register: quorate_server
      until: quorate_server.rc == 0
      retries: "{{ (quorate_timeout_s | int / 2) | int }}"
      delay: 2
      changed_when: false
