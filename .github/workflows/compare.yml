name: compare

# A pull request against its base: both built and measured in one job, on one machine. The exact counts (fsyncs, messages,
# bytes, allocations per command) come first; then the times of both, interleaved. A regression fails the job,
# and so does a side that crashes, does not start or cannot keep up with the load. An inconclusive comparison is repeated
# once, and then fails the job too.
on:
  pull_request:

permissions:
  contents: read

concurrency:
  group: compare-${{ github.ref }}
  cancel-in-progress: true

jobs:
  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # go-version-file would select 1.27.0
          check-latest: true
      - name: compare base and head
        env:
          BASE: ${{ github.event.pull_request.base.sha }}
        run: |
          set +e
          for attempt in 1 2; do
            bench/compare/revisions.sh "$BASE" --threshold 5% --detect 10% --format markdown -o compare.json > compare.md
            code=$?
            [ "$code" = 6 ] || break
            echo "::warning::comparison $attempt of 2 is inconclusive: $(jq -r '.reasons[0]' compare.json)"
          done
          cat compare.md >> "$GITHUB_STEP_SUMMARY"
          cat compare.md
          go run ./cmd/paxbench report --format html -o compare.html compare.json
          go run ./cmd/paxbench report --format junit -o compare.xml compare.json
          jq -r '.undecided[]? | "::warning::undecided: " + .' compare.json
          exit "$code"
      - name: keep the report
        if: always()
        uses: actions/upload-artifact@v6
        with:
          name: compare
          path: |
            compare.json
            compare.md
            compare.html
            compare.xml
          if-no-files-found: ignore
