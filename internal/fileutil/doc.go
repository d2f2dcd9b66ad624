// Package fileutil holds the operations on a node's files that package os lacks.
package fileutil
