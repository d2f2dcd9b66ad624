// Package requests tests writes, reads and subscriptions, with their batching and flow control.
package requests
