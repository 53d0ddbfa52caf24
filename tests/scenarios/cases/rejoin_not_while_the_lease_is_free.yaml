about: The lease has expired, and a quorum reports the primary as down. No member is rewound to a leader that is about to be replaced.
given:
  lease: {moved: 6s ago}
  service: {upstream: none, position: [2, 3500], stopped_for_epoch: 7}
  observation: {writable: false}
  votes: {pg2: down, pg3: down}
expect: {situation: expired, rules: [], commands: []}
