//go:build !portable

package main

// With cgo, Pebble allocates its block cache with malloc. glibc gives each thread an arena, which does not reuse the free
// memory of the others, and goroutines move between threads. The cache then takes three times its share of the memory
// budget. The limit must be set before the runtime starts its threads. It affects the whole process, so package diskkv
// leaves it to the program.

/*
#include <stdlib.h>

#ifdef __GLIBC__
#include <malloc.h>

__attribute__((constructor)) static void useOneArena(void) {
	if (getenv("MALLOC_ARENA_MAX") == NULL) {
		mallopt(M_ARENA_MAX, 1);
	}
}
#endif
*/
import "C"
