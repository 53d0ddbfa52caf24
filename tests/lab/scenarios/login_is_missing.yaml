about: >-
  One standby's pg_hba.conf does not allow replication connections from the others. That would only matter once it is promoted, so quorate
  warns in advance.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
before: [{host: h2, shell: "sed -i '/replication/d' $(dirname $CONF)/pg_hba.conf"}]
steps:
  - {at: 1s, host: h1, shell: "quorate config check --node h1 $QUORATE_CONFIG 2>&1 | tee /dev/stderr | grep 'warning: .*replication login from h1 to h2.*pg_hba'"}
  - {at: 2s, host: h2, shell: "! quorate config check --node h2 $QUORATE_CONFIG 2> $LAB/said; tee /dev/stderr < $LAB/said | grep 'main: .*replication login.*pg_hba'"}
  - {at: 3s, host: h3, shell: "until quorate status | grep 'replication login from h. to h2'; do sleep 0.5; done"}
until: 5s
expect: {writable_overlap_s_max: 0, all_streaming: true}
