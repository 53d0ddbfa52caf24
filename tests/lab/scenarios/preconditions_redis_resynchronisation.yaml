about: A Redis primary that could not save its data in time when it stops is named, for as long as the data set is large.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {lease: {ttl: 10s}, redis: {stop_timeout: 1s}}
workload: {every: 200ms}
steps:
  - {at: 0s, host: h1, shell: "redis BGSAVE SCHEDULE; prints none doctor_names quick_resynchronisation"}
  - {wait: 0s, host: h1, shell: "redis SETRANGE large 280000000 x; eventually prints quick_resynchronisation doctor_names quick_resynchronisation"}
  - {wait: 0s, host: h1, shell: "redis DEL large; eventually prints none doctor_names quick_resynchronisation"}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 0}
