about: >-
  One standby has a deliberate replay delay of ten minutes, and is restarted. The agent waits for it instead of reporting failed commands
  (async).
start: {leader: h1}
group: {durability: async, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h3, shell: "echo \"recovery_min_apply_delay = '10min'\" >> $CONF; psql -c 'SELECT pg_reload_conf()'"}
  - {at: 6s, host: h3, shell: "kill -INT $(head -1 $DATA/postmaster.pid)"}
  - {at: 30s, host: h3, shell: "! grep command.failed $LAB/h3/agent.log"}
until: 31s
expect: {outage_s_max: 1, acknowledged_lost_max: 0, leader_changes: 0}
