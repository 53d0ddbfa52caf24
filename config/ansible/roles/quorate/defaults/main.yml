---
# The Debian package, on the control node.
quorate_package: "{{ playbook_dir }}/quorate.deb"
# The directory on the control node that has quorate.yaml and the secret files, which may be encrypted with ansible-vault.
quorate_files: "{{ playbook_dir }}/etc"
# This host's name in `nodes`.
quorate_node: "{{ ansible_facts.hostname | lower }}"
# The user of the agent and the watchdog: postgres, redis or root.
quorate_user: postgres
# After the change on one host, the time until its groups are examined, and the further time that they have to recover.
quorate_settle_s: 20
quorate_timeout_s: 120
# For a new group, which the role creates if quorate_primary is set and quorate_files has no quorate.yaml. Each host needs quorate_address.
quorate_witness: false
quorate_coordinator: etcd
quorate_vip: ""
quorate_init_options: []
