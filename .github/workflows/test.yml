name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60  # includes building Consul when its cache has expired
    container:
      image: python:3.15-bookworm
      options: --privileged --init  # the tests make network namespaces and control groups
    env:
      XDG_CACHE_HOME: /var/cache
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # one test upgrades from the last release
          persist-credentials: false
      - uses: actions/cache@v5
        with:
          path: /var/cache/quorate/bin/consul
          key: consul-${{ runner.arch }}-${{ hashFiles('tests/lab/servers/consul/*') }}
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global safe.directory '*'  # the checkout belongs to the runner's user
      - run: .ci/run
