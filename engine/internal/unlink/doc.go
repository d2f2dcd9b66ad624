// Package unlink removes large files without holding up the log. A disk that discards hundreds of megabytes at once makes every sync wait.
package unlink
