package fileutil

// This file removes large files without stalling the log. Freeing hundreds of megabytes at once can delay every
// fsync on the same disk.
