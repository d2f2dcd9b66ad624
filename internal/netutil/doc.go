// Package netutil holds the operations on network addresses that package net lacks.
package netutil
