# Copy this file to .github/workflows, and set PROGRAM to the package that calls custom.Main.
# Run "go get -tool github.com/paxbench/paxbench/cmd/paxbench" once, so that go.mod pins the benchmark's version.
name: compare

on:
  pull_request:

permissions:
  contents: read

env:
  PROGRAM: ./examples/bank

jobs:
  compare:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - name: build the base and the head
        env:
          BASE: ${{ github.event.pull_request.base.sha }}
        run: |
          go build -o "$RUNNER_TEMP/" github.com/paxbench/paxbench/cmd/paxbench
          go build -o "$RUNNER_TEMP/head" "$PROGRAM"
          git worktree add "$RUNNER_TEMP/source" "$BASE"
          go build -C "$RUNNER_TEMP/source" -o "$RUNNER_TEMP/base" "$PROGRAM"
      - name: audit the head under faults
        working-directory: ${{ runner.temp }}
        run: |
          ./paxbench run --node-binary ./head --rate 5000 --snapshot-bytes 256KiB --allow-disturbed \
            --fault kill:leader@3s+2s --fault partition:leader@9s+2s
      - name: compare the head with the base
        working-directory: ${{ runner.temp }}
        run: |
          # 6 means inconclusive. Such a comparison is repeated once, and then fails the job.
          for attempt in 1 2; do
            code=0
            ./paxbench compare --a '--node-binary ./base' --b '--node-binary ./head' --threshold 5% \
              --format markdown -o compare.json > compare.md || code=$?
            [ "$code" = 6 ] || break
            echo "::warning::comparison $attempt of 2 is inconclusive: $(jq -r '.reasons[0]' compare.json)"
          done
          cat compare.md >> "$GITHUB_STEP_SUMMARY"
          jq -r '.undecided[]? | "::warning::undecided: " + .' compare.json || true
          exit "$code"
