---
quorate_cache: /var/cache/quorate
# This directory exists during a host's reload. It is left behind if that is interrupted, and the next run then repeats the reload.
quorate_previous: "{{ quorate_cache }}/previous"
# The names that quorate_files had in earlier runs. The role deletes no other file.
quorate_record: "{{ quorate_cache }}/files.json"
quorate_recorded_files: "{{ quorate_record_read.stdout | from_json if quorate_record_read.rc == 0 else [] }}"
quorate_present_files: "{{ quorate_listing.stdout_lines | sort }}"
quorate_host_names: "{{ [ansible_facts.hostname, ansible_facts.nodename | replace('.', '-')] | map('lower') }}"
quorate_instance: "{{ '' if quorate_node | lower in quorate_host_names else '@' ~ quorate_node }}"
quorate_agent: "quorate-agent{{ quorate_instance }}"
quorate_watchdog: "quorate-watchdog{{ quorate_instance }}"
# Before the first installation, a witness has no user postgres.
quorate_checking_user: "{{ quorate_user if quorate_user in ansible_facts.getent_passwd else 'root' }}"
quorate_status_command: [quorate, status, --node, "{{ quorate_node }}", --output, json]
# These three are evaluated again for each attempt of a task that registers quorate_status.
quorate_groups: "{{ (quorate_status.stdout | from_json).groups if quorate_status.rc == 0 else [] }}"
quorate_led_groups: "{{ quorate_groups | selectattr('leader', 'eq', quorate_node) | list }}"
quorate_new_problems: "{{ lookup('ansible.builtin.template', 'new_problems.j2') | default('', true) | trim }}"
quorate_is_new_group: "{{ quorate_primary is defined and (quorate_files ~ '/quorate.yaml') is not file }}"
# What examine_host.sh prints: the cluster's version, name and data directory, and whether a primary listens on its address.
quorate_cluster: "{{ quorate_examined.stdout.split() }}"
quorate_primary_cluster: "{{ hostvars[quorate_primary].quorate_examined.stdout.split() }}"
quorate_cluster_dir: /etc/postgresql/{{ quorate_cluster[0] }}/{{ quorate_cluster[1] }}
