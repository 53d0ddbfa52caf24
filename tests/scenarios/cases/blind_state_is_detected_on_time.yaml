about: After three renewal periods without a complete read, the coordinator counts as unreachable. The agent wakes up at that time.
given: {last_read_at: 2.6s ago}
expect: {situation: following, rules: [], commands: [], wakes_within: 0.41s}
