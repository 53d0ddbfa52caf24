about: >-
  Another standby has WAL that the new leader lacks. The leader tries once to fetch it, and is promoted whatever the result. The last
  primary, pg2, is never the source.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: [], acknowledged: [pg2, 3, 4000]}
  service: {state: standby, upstream: none, receiving: false, stopped_for_epoch: 6}
  members: {pg2: {position: [3, 9000], upstream: none}, pg3: {position: [3, 6000], upstream: none}}
expect: {situation: promoting, rules: [fetch-wal], commands: [{FetchWal: {source: pg3, lsn: 6000}}]}
then:
  - at: 0.1s
    given: {outcomes: {FetchWal: {ok: false, failures: 1, ended: 0s ago}}}
    expect: {rules: [promote], commands: [{PromoteService: {sync_names: []}}]}
