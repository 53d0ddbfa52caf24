about: The cooldown after forced takeovers only prevents flapping. It never delays the takeover of an expired lease.
memory: {lease_free_since: 30s ago}
given:
  lease: {moved: 6s ago, forced_epochs: [4, 5, 6]}
  forced: {4: 3s ago, 5: 2s ago, 6: 1s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect: {situation: expired, commands: [{TakeLease: {record.debts: [], record.forced_epochs: [4, 5, 6]}}]}
