about: The last read of the coordinator is older than this node's last write, so no decision is based on it.
given:
  lags: true
  lease: {state: vacated, moved: 1s ago}
  service: {stopped_for_epoch: 7, upstream: none}
expect: {situation: vacant, rules: [vote-busy, intent-busy], commands: []}
