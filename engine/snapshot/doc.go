// Package snapshot is plumbing for the engine: it stores replica snapshots in files and transfers them between nodes. A
// crash at any point leaves either the old snapshot or the new one. A file is verified completely before it is used.
// Transfers are split into chunks, tolerate lost and duplicated chunks, and resume after an interruption.
//
// # File format
//
// A snapshot file is named snap-<group>-<slot>. Both numbers are decimal and zero-padded, so that the names sort by
// slot. In the layout below, negative offsets count from the end of the file.
//
//	  0   magic "PAXSNAP1"
//	  8   u32 version (1)
//	 12   u32 group
//	 16   u64 cluster
//	 24   u64 slot: the last slot included in the snapshot
//	 32   u64 ballot of that slot, as the writer learned it
//	 40   20 zero bytes
//	 60   u32 CRC32C of bytes 0..59
//	 64   the body, as a zstd stream of one or more frames
//	-64   u64 size of the body before compression
//	-56   u64 size of the zstd stream
//	-48   SHA-256 of everything before it: the header, the stream and the two sizes
//	-16   u64 size of the file
//	 -8   magic "PAXSEND1"
//
// The stream may start with a skippable frame, which older builds ignore: u32 0x184D2A50, u32 size of the rest, u32 log
// checksum, and the notes (see Meta).
//
// All integers are little endian. The sizes come last because the body is streamed, so that a snapshot is never held in
// memory and no byte is written twice. Every byte is verified: the magic strings and the file size by comparison, and
// everything else by the hash. The header has its own CRC so that a receiver can refuse a wrong file after the first
// chunk instead of the last.
//
// # Crash states
//
// Write creates the file under a temporary name, syncs it, renames it, and then syncs the directory. Renaming before
// the sync could leave an incomplete file under the final name. Depending on when it happens, a crash leaves:
//
//	before the rename           a temporary file, which is never read and which Clean removes
//	before the directory sync   either the old or the new directory contents
//	after the directory sync    the new file
//
// Latest does not rely on this. It accepts a file only if its entire content verifies and its name matches its header,
// and otherwise tries the next older file. If the process crashed between the rename and the directory sync, the name
// that Latest finds may not be durable yet. A starting node must therefore call Clean, which syncs the directory,
// before it uses the snapshot.
//
// A receiver collects chunks in a part file. After a crash, the transfer resumes at the end of that file. If the file's
// tail was garbage, the final hash check fails and the transfer restarts from the beginning. A part file whose sync
// failed is removed, because the page cache may then differ from the disk, and no later sync would report that.
//
// The tests crash and fail every operation, and damage every bit, sector and length (go test -run Enumerate -v).
//
// A length from a file or a peer cannot make the package allocate much. Buffers have fixed sizes, WindowBytes and NotesMax
// bound the decoder's window and the notes, and reading fails as soon as a body exceeds its recorded size.
package snapshot
