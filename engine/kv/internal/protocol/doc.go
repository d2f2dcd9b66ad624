// Package protocol defines what the key-value store and package kvclient share in private: the queries of watches, the
// commands of locks, and the receipts of idempotency keys.
package protocol
