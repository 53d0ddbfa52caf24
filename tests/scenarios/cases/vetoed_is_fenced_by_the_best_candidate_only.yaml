about: Only the best candidate fences an old primary remotely. The other members leave that to it.
memory: {vetoed_since: 5s ago}
given:
  node: pg3
  group: {remote_fence: true}
  lease: {moved: 6s ago}
  members: {pg2: {sightings: [[pg1, 7, 0.1]]}}
expect: {situation: vetoed, rules: [], commands: []}
