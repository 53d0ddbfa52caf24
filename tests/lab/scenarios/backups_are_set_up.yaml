about: >-
  Backups are set up in the order of docs/backups.md and at the pace of a person, and later become more frequent. The old backup then
  precedes two times of the new schedule, for which none was ever due.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
backups: true
workload: {every: 500ms}
steps:
  - {wait: 25s, host: [h1, h2], shell: quorate backup setup main}
  - {wait: 20s, host: h1, shell: "{ quorate status --check || true; } | grep 'main-backup is degraded'"}
  - {wait: 0s, host: h1, shell: "quorate backup run main; eventually quorate status --check"}
  - {wait: 120s, host: h1, shell: "until [[ $(date +%S) == [0-2]? ]]; do sleep 1; done"}
  - {wait: 0s, fault: config_change, host: [h1, h2, h3], set: {groups.main.backups.schedules: [{schedule: "* * * * *"}]}}
  - {wait: 20s, host: h1, shell: quorate status --check}
until: whole
expect: {acknowledged_lost_max: 0, leader_changes: 0}
