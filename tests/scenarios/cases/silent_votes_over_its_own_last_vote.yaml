about: A vote is written over the index at which the node's last vote was read, even if that is from an older epoch.
given:
  lease: {moved: 3s ago}
  observation: {writable: false, sentence: connection refused}
  votes: {pg2: {epoch: 6, index: 77}}
expect:
  situation: silent
  rules: [vote-for-failover]
  commands: [{CastVote: {expected_index: 77, evidence: connection refused}}]
