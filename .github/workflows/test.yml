name: test

on:
  push:
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade and compatibility tests build the released commits
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: sudo apt-get update && sudo apt-get install -y prometheus # for TestDeployedMonitoring
      - run: make check
        env:
          CHROMIUM: google-chrome # for make pages; the runner image includes it

  # These are too slow to run for every change.
  nightly:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make cross race invariants fuzz FUZZTIME=10s

  systems:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends zookeeper nftables
      - run: make systems systems-vet
      - run: make systems-test TESTFLAGS='-v -exec "sudo -E env PATH=$$PATH"' # disk faults need root
