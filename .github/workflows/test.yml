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
    runs-on: ubuntu-24.04
    timeout-minutes: 60 # about 31 with cold caches
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade and compatibility tests build the released commits
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # go-version-file would select 1.27.0
          check-latest: true
      # The tests of hosts and power loss need root. The variables are named, because sudo-rs ignores -E.
      - run: sudo env "CI=$CI" "HOME=$HOME" "PATH=$PATH" GOTOOLCHAIN=local "CHROMIUM=$CHROMIUM" .ci/run
        env:
          CHROMIUM: google-chrome # for make pages; the runner image includes it

  # A job may take six hours, which leaves no margin for all steps together.
  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        job: [searches, tests, last]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # go-version-file would select 1.27.0
          check-latest: true
      - run: sudo env "CI=$CI" "HOME=$HOME" "PATH=$PATH" GOTOOLCHAIN=local .ci/nightly --job ${{ matrix.job }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: ledger-${{ matrix.job }}
          path: .test/nightly.json
          include-hidden-files: true
          retention-days: 7

  nightly-audit:
    if: ${{ !cancelled() && github.event_name == 'schedule' }}
    needs: nightly
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v6
        with:
          pattern: ledger-*
          path: .test
      - run: cat .test/ledger-*/nightly.json >.test/nightly.json && .ci/audit nightly .test/nightly.json
