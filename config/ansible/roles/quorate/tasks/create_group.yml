---
# The files are collected last, so a run that was interrupted earlier comes here again.
- name: Check the description of the new group
  ansible.builtin.assert:
    that:
      - quorate_primary in ansible_play_hosts_all and not hostvars[quorate_primary].quorate_witness | default(false) | bool
      - quorate_address is defined
      - quorate_coordinator in ['consul', 'etcd', 'existing']
      - quorate_coordinator == 'existing' or ansible_play_hosts_all | length >= 3
    fail_msg: >-
      A new group needs three hosts, each with its quorate_address. quorate_primary must name one that is not a witness, and
      quorate_coordinator must be consul, etcd or existing.
    quiet: true

- name: Note the role of each host
  ansible.builtin.set_fact:
    quorate_new:
      role: "{{ 'primary' if inventory_hostname == quorate_primary else 'witness' if quorate_witness | bool else 'standby' }}"
      node: "{{ quorate_node }}"
      option: "--{{ 'witness' if quorate_witness | bool else 'member' }}={{ quorate_node }}={{ quorate_address }}"

- name: Examine the hosts
  ansible.builtin.script:
    cmd: examine_host.sh {{ quorate_new.role }} {{ quorate_coordinator }} {{ quorate_address | quote }}
  register: quorate_examined
  failed_when: false
  changed_when: false
  check_mode: false

- name: Stop if a host is in use
  ansible.builtin.fail:
    msg: "{{ ['No host was changed.'] + quorate_examined.stdout_lines }}"
  when: quorate_examined.rc != 0

- name: Stop if the members differ
  ansible.builtin.fail:
    msg: No host was changed. This host has the cluster {{ quorate_cluster[:3] }}, but the primary has {{ quorate_primary_cluster[:3] }}.
  when: quorate_new.role == 'standby' and quorate_cluster[:3] != quorate_primary_cluster[:3]

- name: End a check here, because there are no files to validate yet
  ansible.builtin.meta: end_play
  when: ansible_check_mode

- name: Install the package
  ansible.builtin.import_tasks: install_package.yml

- name: Let the other nodes reach and rewind the empty primary
  ansible.builtin.shell: |
    set -eu
    printf '%s\n' "listen_addresses = '*'" 'wal_log_hints = on' > {{ quorate_cluster_dir | quote }}/conf.d/quorate.conf
    pg_ctlcluster {{ quorate_cluster[:2] | map('quote') | join(' ') }} restart
  when: quorate_new.role == 'primary' and quorate_cluster[3] == 'no'
  changed_when: true

- name: Create the roles, the secrets and quorate.yaml
  ansible.builtin.command:
    argv: "{{ quorate_init + quorate_others + quorate_coordinator_options[quorate_coordinator] + quorate_init_options }}"
  vars:
    quorate_init: >-
      {{ ['quorate', 'init', '--yes', '--apply', '--node', quorate_node, '--address', quorate_address, '--data-dir', quorate_cluster[2]]
      + (['--vip', quorate_vip] if quorate_vip else []) }}
    quorate_others: >-
      {{ ansible_play_hosts_all | reject('eq', quorate_primary) | map('extract', hostvars, ['quorate_new', 'option']) | list }}
    quorate_coordinator_options:
      consul: [--consul-config, /etc/quorate/consul.hcl]
      etcd: [--etcd-config, /etc/quorate/etcd]
      existing: []
  when: quorate_new.role == 'primary'
  changed_when: true

- name: Read the primary's Postgres configuration, and leave its start to quorate
  ansible.builtin.shell:
    cmd: set -euo pipefail; echo manual > start.conf; tar -cz . | base64
    chdir: "{{ quorate_cluster_dir }}"
    executable: /bin/bash
  register: quorate_postgres_files
  when: quorate_new.role == 'primary'
  changed_when: true
  no_log: true

- name: Set the empty cluster of each standby aside
  ansible.builtin.shell: |
    set -eu
    data_dir={{ quorate_cluster[2] | quote }}
    [ -n "$(ls -A "$data_dir" 2> /dev/null)" ] || exit 0
    pg_ctlcluster {{ quorate_cluster[:2] | map('quote') | join(' ') }} stop
    find "$data_dir" -mindepth 1 -maxdepth 1 -exec mv -t "$(mktemp -d "$data_dir.unused.XXXX")" {} +
  when: quorate_new.role == 'standby'
  changed_when: true

- name: Give each standby the primary's Postgres configuration
  ansible.builtin.shell:
    cmd: set -euo pipefail; base64 -d | tar -xz
    stdin: "{{ hostvars[quorate_primary].quorate_postgres_files.stdout }}"
    chdir: "{{ quorate_cluster_dir }}"
    executable: /bin/bash
  when: quorate_new.role == 'standby'
  changed_when: true
  no_log: true

- name: Start the coordinator
  ansible.builtin.include_tasks: start_coordinator.yml
  when: quorate_coordinator != 'existing'

- name: Collect the files on the control node
  ansible.builtin.include_tasks: collect_files.yml
  when: quorate_new.role == 'primary'
