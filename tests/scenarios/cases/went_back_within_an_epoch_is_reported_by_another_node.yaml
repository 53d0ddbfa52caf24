about: >-
  The coordinator was restored to an earlier record of the same epoch, with another sync set. A member that was down would take the lease
  with the restored votes, but the live leader reports a later record.
given:
  highest_reported_epoch: 7
  highest_reported_sequence: 41
  lease: {moved: 60s ago}
  observation: {writable: false}
  votes: {pg2: down, pg3: down}
  members: {pg1: {heard: 0.5s ago}}
  service: {stopped_for_epoch: 7, upstream: none}
expect:
  situation: went_back
  commands: []
