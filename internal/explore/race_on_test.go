//go:build race

package explore

// raceEnabled restricts the tests to the smallest scope. The race detector makes a search ten times slower, and larger
// scopes would exercise no additional concurrency.
const raceEnabled = true
