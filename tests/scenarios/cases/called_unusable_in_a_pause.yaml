about: In a paused group, no lease is taken by force, regardless of the votes.
memory: {voted_out_since: 60s ago}
given:
  lease: {paused: true}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect: {situation: paused, never: [TakeLease, StopReceiving]}
