about: A healthy standby has nothing to do.
expect:
  situation: following
  rules: []
  commands: []
  reason: this node is a standby of the leader
  possible: true
  candidates: [pg2, pg3]
