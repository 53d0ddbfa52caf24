about: The leader has no recent heartbeat. No member is rewound to it.
given: {service: {upstream: none, position: [2, 3500]}, members: {pg1: {heard: 3.5s ago}}}
expect: {situation: rejoining, rules: [], commands: []}
