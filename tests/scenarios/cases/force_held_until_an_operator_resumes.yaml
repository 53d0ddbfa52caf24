about: Three takeovers were forced within an hour. No other is forced until an operator resumes the group, however long ago they were.
memory: {voted_out_since: 60s ago, lease_free_since: 30s ago}
given:
  lease: {forced_epochs: [4, 5, 6]}
  forced: {4: 9000s ago, 5: 8000s ago, 6: 7000s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect: {situation: force_held, never: [TakeLease, StopReceiving]}
