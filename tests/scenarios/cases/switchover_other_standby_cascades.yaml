about: >-
  The leader hands over to pg3. The other standby stops replicating, follows pg3, and stays with it when the lease is released. It takes
  part in the election only when pg3 has failed.
given:
  group: {durability: sync}
  lease: {sync_set: [pg3]}
  members: {pg1: {successor: pg3, highest_epoch: 7}}
expect: {situation: following, rules: [follow-successor], commands: [{StopReceiving: {awaits_stream_end: false}}]}
then:
  - at: 0.1s
    given: {service: {upstream: none, receiving: false, stopped_for_epoch: 7}}
    expect: {rules: [follow-successor], commands: [{FollowLeader: {leader: pg3}}]}
  - at: 0.2s
    given: {service: {upstream: pg3, receiving: true, stopped_for_epoch: null}, lease: {state: vacated, heir: pg3, moved: 0s ago}}
    expect: {rules: [follow-successor], commands: []}
  - at: 0.3s
    given: {members: {pg3: {state: down}}}
    expect: {rules: [stop-receiving], commands: [StopReceiving]}
