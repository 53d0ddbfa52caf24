about: The coordinator was restored while this node was down. Its own state shows nothing wrong, but another node reports a later epoch.
given:
  highest_reported_epoch: 8
  lease: {state: vacated, moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none}
expect:
  situation: went_back
  commands: []
