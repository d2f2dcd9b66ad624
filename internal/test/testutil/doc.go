// Package testutil holds the helpers that the tests of many packages share.
package testutil
