about: >-
  One replica has too little memory for the data. That is notified, and the other is promoted when the leader's host is lost. As the last
  candidate, it is promoted although it lacks a user, and keeps the finding until it is repaired.
engine: redis
start: {leader: h1}
settings: {maxmemory: 16mb, maxmemory-policy: allkeys-lru}
group: {members: {h1: {priority: 110}, h2: {priority: 100}, h3: {priority: 90}}}
workload: {every: 200ms, through: leader}
steps:
  - {at: 1s, fault: config_change, host: [h1, h2, h3], set: {notifications.pager.after: 1s}}
  - {wait: 0s, host: [h3, h1], shell: "redis CONFIG SET maxmemory 256mb; redis CONFIG REWRITE"}
  - wait: 0s
    host: h1
    shell: |
      redis EVAL "for i = 1, 300 do redis.call('SET', 'page:' .. i, string.rep('x', 100000)) end" 0
      eventually fails_precondition same_settings
  - {wait: 0s, host: h1, shell: "eventually grep -sq maxmemory $LAB/notifications.log; refused quorate switchover main --to h2 --yes"}
  - {wait: 0s, fault: host_down, host: h1}
  - after: takeover
    host: h3
    shell: |
      eventually led_by h3 main
      prints 300 redis EVAL "return #redis.call('KEYS', 'page:*')" 0
      redis EVAL "return redis.call('DEL', unpack(redis.call('KEYS', 'page:*')))" 0
      redis ACL SETUSER shop on '>opensesame'
      eventually fails_precondition same_users
  - {wait: 0s, fault: kill_service, host: h3}
  - wait: 15s
    host: h2
    shell: |
      eventually led_by h2 main
      quorate status
      prints h2 status "' '.join({each['node'] for each in findings if each['name'].startswith('same_')})"
      fails_precondition same_users
  - {wait: 0s, host: [h3, h2], shell: "redis CONFIG SET maxmemory 256mb; redis ACL SETUSER shop on '>opensesame'"}
  - wait: 0s
    host: h2
    shell: eventually prints False status "any(each['name'].startswith('same_') for each in findings)"
  - {wait: 0s, fault: host_up, host: h1}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 2}
