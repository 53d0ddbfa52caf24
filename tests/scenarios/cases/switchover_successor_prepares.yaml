about: >-
  The leader names its synchronous standby as the successor. That member prepares its promotion, and stops replicating when the primary's
  shutdown ends the stream. If the primary keeps running instead, the preparation is undone.
given:
  group: {durability: sync}
  lease: {sync_set: [pg2]}
  members: {pg1: {successor: pg2, highest_epoch: 7}, pg3: {position: [3, 6000]}}
expect: {situation: following, rules: [prepare-promotion], commands: [{PreparePromotion: {sync_names: [pg3]}}]}
then:
  - at: 0.1s
    given: {outcomes: {PreparePromotion: {command: {sync_names: [pg3]}, ended: 0s ago}}}
    expect: {situation: following, rules: [], commands: []}
  - at: 0.2s
    given: {members: {pg1: {state: starting, is_stopping: true}}}
    expect: {situation: following, rules: [stop-receiving], commands: [{StopReceiving: {awaits_stream_end: true}}]}
  - at: 0.3s
    given: {members: {pg1: {state: primary, is_stopping: false, successor: ""}}}
    expect: {rules: [prepare-promotion], commands: [{PreparePromotion: {sync_names: null}}]}
