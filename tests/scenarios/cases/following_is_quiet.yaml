about: A healthy standby has nothing to do.
expect:
  situation: following
  rules: []
  commands: []
  reason: this node is a standby of the leader
  possible: true
  heirs: [pg2, pg3]
