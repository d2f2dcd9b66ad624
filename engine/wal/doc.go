// Package wal implements the write-ahead log. A node has one log, which holds the promises and votes of all of its
// Paxos groups.
//
// A program that embeds the engine imports it for [Policy], which says when the log is synced, and for the errors that
// engine.Open returns, such as [ErrInUse] and [CorruptError]. Only the engine needs to open a [Log].
//
// # Terms
//
//   - A record is one entry in the log. It is a frame of package wire, stored exactly as it crossed the network, with
//     its own length and CRC.
//   - An LSN (log sequence number) identifies a record. LSNs start at 1, and also count the records that the log adds
//     itself.
//   - A segment is one preallocated log file. Records are appended to the newest one, the active segment. A segment is
//     obsolete once snapshots cover all of its votes.
//   - A spare is an empty or obsolete file that is waiting to become the next segment.
//   - A commit group is a header plus the records that were written together. Identifiers such as groupHeader call it
//     just "group". It is unrelated to a Paxos group, which is one replicated log.
//   - The opening group is a segment's first commit group. It repeats the state that must outlive older segments.
//   - The end marker is a header without records that follows the last commit group and marks the end of the log.
//   - The seal is a header without records that ends a full segment.
//   - A torn tail is an incomplete write at the end of the log, as a power loss leaves it. Replay truncates it.
//   - A suspect log may have lost acknowledged records. Its node must recover from its peers before it votes again.
//
// # Goals
//
//  1. Under the fsync policy "always", every record that Sync has covered is replayed in order after any crash, or else
//     the log is refused with an error. Only an unacknowledged torn tail is ever dropped.
//  2. A single fdatasync covers the pending writes of all Paxos groups (group commit). In the steady state the sync
//     writes no metadata, and the log neither copies records nor allocates.
//  3. The configuration bounds disk use. In the steady state no files are created or removed.
//  4. If the log cannot be trusted, the error names the file, the offset and the remedy. A node that may have forgotten
//     a vote or a promise must not vote, so refusing to start is better than guessing.
//
// # Files
//
//	identity                     names the log's node and cluster; a directory without it is not a log
//	suspect                      exists if the log may have lost acknowledged records, and gives the reason
//	lock                         flocked while a process has the log open; holds the process ID
//	seg-0000000000000001.wal     segments; IDs count up from 1 without gaps
//	spare-000000000000000a.wal   spares
//	cut-*.tmp                    a note that a full disk cut a write short, or the placeholder for one; see "Errors"
//	*.lost                       moved aside by Rejoin or Repair; never read by a node
//	*.tmp                        under construction; discarded after a crash
//
// A segment file has its final size, with its blocks reserved, before it gets its name. The first write into a reserved
// block forces fdatasync to write metadata, so a small write also zeroes the blocks for the next writes (see
// zerosAhead). A reused file needs neither step.
//
// The first segment is small, and each later one is 8 times as large, up to the configured size. A rarely used log
// therefore takes little space and replays quickly. The next spare is created once a quarter of the active segment is
// used. Obsolete segments of the full size become spares. Under "always", writes bypass the page cache where possible
// (see vfs.Direct), because caching does not help data that is synced immediately and rarely read.
//
// # Format
//
// All integers are little endian. Every part of a segment starts at a multiple of 512 bytes, the sector size:
//
//	+---------+---------+--------+-----+--------+------------+------------------------+--------+
//	| segment | opening | commit | ... | commit | end marker | zeros, or stale data   | sector |
//	| header  | group   | group  |     | group  | or seal    | if the file was reused | table  |
//	+---------+---------+--------+-----+--------+------------+------------------------+--------+
//
// The segment header takes 512 bytes. Bytes that are not listed are zero:
//
//	0    magic "PXWAL\r\n\x1a"      40   file size, u64          80   members, u32 each, up to 64
//	8    version, u32               48   first LSN, u64          508  CRC32C of bytes 0..507
//	12   header size, u32           56   oldest segment still needed, u64
//	16   cluster, u64               64   salt, u64; chosen at random for each segment
//	24   node, u32                  72   CRC of the previous segment's seal, u32; 0 in segment 1
//	28   number of members, u32
//	32   segment ID, u64
//
// A commit group consists of a 64-byte header, the records, and zeros up to the next sector. The header is:
//
//	0    magic "PXG1"               32   oldest segment still needed, u64
//	4    flags, u16                 40   number of records, u32
//	6    0                          44   length of the records in bytes, u32
//	8    segment ID, u64            48   CRC of the previous header, u32
//	16   LSN of the first record    52   CRC32C of the records, u32
//	24   durable LSN                56   0
//	                                60   CRC32C of bytes 0..59, u32
//
// The durable LSN is the LSN up to which the log was durable when the header was written.
//
// Both CRCs of a commit group are seeded with the CRC of the cluster, node, segment ID and salt. A commit group from
// another cluster, node or segment, or from an earlier use of the same file, therefore never validates. The header and
// the records have separate CRCs, so that replay can use an intact header even if its records are damaged.
//
// The headers form a chain, because each one contains the CRC of the previous one. A segment's opening group is chained
// to the segment header, which is chained to the previous segment's seal.
//
// The opening group holds the membership (RecMembers) and, for each Paxos group, the highest ballot promised explicitly
// or by a vote (RecPromise) and the trim point (RecTrim). It thus carries over everything from older segments except
// votes and single-slot promises. An old segment can be dropped once no Paxos group needs any of those.
//
// The seal asserts that everything before it is durable and that the next segment exists. Its bytes can be computed
// from the preceding data.
//
// The end marker occupies the sector where the next commit group will start. It holds the next LSN and is chained to
// the last commit group. Each write overwrites the previous end marker and puts a new one into its own padding. Without
// the marker, a final one-sector commit group that was zeroed, or that the disk acknowledged but never wrote, would
// look like a clean end of the log.
//
// The sector table fills the file's last pages. It has a u32 for each sector: the CRC32C of what the sector held when
// the file was last sealed. Replay uses it only to recognize an unfinished write. Builds up to 89d753ca take it for
// stale data and may overwrite it, so the format's version is the same with and without it.
//
// # Writing
//
// Append writes one commit group with a single pwritev: the header, the records straight from the caller's buffers, the
// padding and the end marker. Sync is a single fdatasync.
//
// A kill can interrupt a buffered write between two pages, and a direct one between two system calls. Such a write has
// a special end marker in place of its header, and a second write then replaces that sector.
//
// Under "always", a second Append before the next Sync syncs first. At most one commit group is therefore unsynced at
// any time, and every commit group's durable LSN is the LSN just before its first record.
//
// Under "interval" and "never", each Append writes its own commit group and sets a flag in its header. The durable LSN
// is the point that the last sync had reached.
//
// Rotating from segment N to segment N+1 takes five steps:
//
//	1  fdatasync N                                              all of N is durable
//	2  write the header and opening group to a spare, sync it
//	3  rename the spare to seg-N+1, sync the directory          N+1 exists
//	4  write the seal and the sector table to N, fdatasync N    replay now requires N+1
//	5  append to N+1
//
// A trim is an ordinary record, and its commit group's header names the oldest segment still needed. No file is renamed
// or removed before that is durable. So all segments from the oldest needed one to the newest must exist, and a gap means
// that data was lost.
//
// # Replay
//
// Replay learns from the newest segment which segments are needed, and reads them oldest first. Every segment but the
// newest must be intact up to its seal, whose CRC the next segment's header holds. The newest segment is read up to the
// first offset P that holds no intact commit group.
//
// The end is clean if P holds the expected end marker, the rest of that page is zero, and no header of this segment
// follows. It is also clean if P holds the marker that stands in for a header, and no commit group follows. If that
// group's records and end marker are complete, Replay restores the header and keeps the group.
//
// Otherwise Replay looks for a witness: an intact header or end marker of this segment, at or after P, whose durable
// LSN is at or above the LSN expected at P. A witness proves that the data at P was once durable, so the log is
// corrupt. The search checks every sector boundary, and does not trust the length of the damaged commit group.
//
// If there is no witness, the tail is torn. This includes the case that P holds only zeros. Replay marks the log as
// suspect if so configured, zeroes what was written from P on, and continues writing at P.
//
// A torn tail is unfinished (Verdict.Unfinished) if a sector of the last write holds what it did before: the previous
// end marker, zeros, or data that matches the sector table. A single flipped bit never counts, even if a power
// loss explains it too (Verdict.Ambiguous). Wider damage does count if the same record holds such a sector as part of its
// value.
//
// Replay also refuses the log in these cases:
//
//   - The header at P is intact but has the wrong LSN or the wrong predecessor.
//   - P is the offset of the opening group, which was durable before the file got its name.
//   - P holds a seal, which means that a newer segment is missing.
//   - A needed segment is missing, has the wrong size, or has another segment ID, node or cluster.
//   - A file has a valid CRC but another format version. The error names both versions.
//
// Under "always", any commit group after P is a witness. Under the other policies, unsynced commit groups can reach the
// disk in any order, so an intact one after a lost one proves nothing by itself. These policies make no promise about
// unsynced data in a power loss, so everything without a witness is truncated. Commit groups written after a sync are
// still witnesses for the data that this sync covered.
//
// # Why truncated records never reappear
//
// After a truncation at P, the segment may still hold parts of the torn commit group or, under "interval" and "never",
// intact later ones. Suppose that a new commit group A is written at P and ends exactly where a stale commit group B
// starts. B must not be read as A's successor. B's LSN may match. Its chained CRC matches too if A has the same records
// and durable LSN as the commit group that originally preceded B, and this can happen.
//
// The chain alone is therefore not enough. Before Replay returns, it overwrites everything that was written from P
// on with an end marker and zeros, and syncs the file. If a crash interrupts this, the next Replay stops at the
// same P. The data that remains after P is a subset of what was there before, so it still contains no witness. Once the
// zeros are durable, no intact commit group of this segment lies beyond P, and new ones are only ever added at the end
// of the chain.
//
// Stale data in a reused file never validates, because it was written with another salt. Neither does a client's value
// that imitates a commit group, because clients do not know the salt.
//
// # Crash states
//
// After a process crash, all written data is still readable, although it may not be durable. After a power loss, any
// subset of the unsynced changes may survive, sector by sector. This is what Replay does after a crash at each step:
//
//   - During bootstrap, before the identity file is renamed into place: Open finds no log, and Bootstrap starts over.
//   - After that, but before the first record: Open accepts the empty log with or without Bootstrap.
//   - During a write, or before its fdatasync: the commit group and its end marker may be complete, partial or absent.
//     Replay keeps a complete commit group and makes it durable, and truncates a partial one. Both are correct, because
//     the records were never acknowledged. Only a power loss makes the partial one a torn tail.
//   - In rotation step 1 or 2: a partly written spare remains, and N is still the newest segment.
//   - Between rotation steps 3 and 4: N+1 exists but N has no seal. Replay recomputes the seal, checks it against the
//     CRC in the header of N+1, and writes it.
//   - After rotation step 4: N is sealed, and N+1 is the newest segment.
//   - Before a trim record is durable: it may be missing, but all needed segments exist.
//   - After that: some obsolete segments may remain. Replay recycles them without reading them.
//   - While a spare is created or removed: Replay removes temporary files and reuses the spares.
//   - In Replay itself: the next Replay repeats the same steps.
//
// Before Replay returns, it syncs the directory, and rewrites and syncs the commit groups that are not known to be
// durable. A crashed process may have left them only in the page cache. If it exited because a sync failed, the kernel
// may have marked those pages clean, so that a sync alone would write nothing. A later power loss therefore cannot lose
// any record that Replay delivered.
//
// # Fault tests
//
// The tests run a fixed and a random script against a log, and inject crashes and errors at every file system
// operation. They also damage the logs that two fixed scripts produce. Replay must always yield exactly the state after
// some prefix of the appended records. Each case has one of these outcomes:
//
//   - complete: all acknowledged records are present, and the log ends cleanly.
//   - torn: all acknowledged records are present, and the Verdict reports a torn tail.
//   - refused: Replay fails with an error that names the file, and the offset if there is one.
//   - ambiguous: the Verdict reports a torn tail, but the tail held acknowledged records (see "Limitations"). One
//     damaged sector costs at most the last commit group. Wider damage may cost more.
//   - needs peers: the last acknowledged records are missing, and nothing on this disk shows it. This happens only if
//     the disk acknowledged the last write or sync without performing it, and then lost power.
//
// Any other result fails the tests. Crashes and failed operations must end as complete or torn, and damage must never
// end as "needs peers". A power loss may end as torn only if the tail looks unfinished or a sector holds garbage, and a
// kill never. TEST_LONG=1 go test -run 'Enumerate|Kill' -v ./engine/wal prints the counts for each fault (add -args
// -wal.scripts=20 for more random scripts).
//
// memfs.Loss describes the kinds of power loss. TestPlanted (build tag planted) enables deliberate bugs in the log, and
// checks that these tests detect them.
//
// # Repair
//
// If every node's log is damaged in a different place, no node can start, although every vote still exists on some
// disk. Votes are stored as network frames, so the other nodes' logs contain the same bytes. Repair (paxbench wal
// repair) copies them back. Its goal is the exact original log. It writes only bytes that match a checksum in the
// damaged log itself, and changes nothing unless it can restore every needed part.
//
// Each kind of damage has its own source of data and its own check:
//
//   - Records under an intact header: intact records are kept. Candidates for the others come from all logs, and are
//     selected by slot, by the preceding record, and by similarity to the remaining bytes. A record whose fixed-size
//     fields are intact can be combined with the value from another log. The header's CRC of the records verifies the
//     result.
//   - Commit group headers: a header can be computed from its records and the preceding data, except for the oldest
//     needed segment and the policy flag, which have few possible values. The boundaries between several lost commit
//     groups are guessed too. The chained CRC in the next intact header, end marker, seal or segment header verifies
//     the result.
//   - Promises, trim records and RecVote records: these exist in no other log, so Repair constructs them from known
//     ballots and nearby slots, at most two per damaged range. They are verified in the same way.
//   - An opening group: it is computed from the earlier segments, and verified in the same way.
//   - A segment header: it is rebuilt from the opening group, the identity file and the previous seal, and verified by
//     the opening group's header. A lost salt is replaced by one that gives the same CRCs.
//   - A seal: Replay rewrites it, after verifying it against the next segment's header.
//   - The last commit group: if its header or end marker is intact, it is restored like any other, and the tail is no
//     longer torn.
//   - Unreadable sectors and truncated files: the missing bytes are treated as zeroed.
//
// Repair also searches the spares, which keep their trimmed records until they are reused. It cannot restore:
//
//   - the identity file, or a segment file that is missing entirely;
//   - the header of the oldest segment, if the CRC of the previous seal is lost too, because that segment no longer
//     exists;
//   - a segment that has lost both its own header and the header of its opening group;
//   - a vote that no log holds any more, because the other nodes have trimmed it;
//   - anything that the search does not reach within its limit of 2^14 CRC checks.
//
// Snapshots are not repaired. A node with a damaged snapshot uses an older one if its log reaches back far enough.
// Otherwise it refuses to start (engine.MissingError) and must rejoin, which requires a majority of the cluster to
// be intact. So if one node's snapshot and another node's log are both damaged, repair the log first.
//
// Repair replaces files only after it has verified all segments. It saves the old content as *.lost, and then installs
// the new file with one rename. A crash leaves either the old or the new file, and Repair can be run again.
//
// TestEnumerateRepair damages each sector of two logs, with two peers' logs available. Repair must restore the sector
// byte for byte, except in the cases listed above.
// TestRepairEach damages three logs and repairs each one from the other two.
//
// # Errors
//
// The first failed write or sync is fatal, and every later call returns that error. Nothing is retried, because a
// failed fdatasync may have dropped the data, and the next one would then succeed without it.
//
// Transient errors are the exception (see FullError): a full disk, an exhausted quota, too many open files, or an
// interrupted system call. A write that fails this way has not been acknowledged and changes no synced data, and its
// retry goes to the same offset. An interrupted rotation is finished before anything else is written, because the new
// segment already holds the CRC of the old one's seal. Failing to open a directory in order to sync it is also
// harmless. An error from a sync itself is always fatal, whatever its errno.
//
// A write that fails this way may leave part of a commit group behind. The log then creates a note, whose name gives
// the first LSN that was not acknowledged, and removes it before a later write succeeds. With that note, Replay reports
// a clean end instead of a torn tail (see cut.go). If the disk is still full, Replay postpones its own writes until the
// next Append or Trim, provided that the disk already holds every record that Replay delivered.
//
// # Assumptions
//
//  1. After a power loss, a 512-byte sector is completely old, completely new, unreadable or garbage. A sector that is
//     rewritten with identical bytes keeps them. This matters because the kernel writes 4096-byte pages, and so
//     rewrites durable sectors along with new ones.
//  2. When fdatasync succeeds, everything written before it began survives a power loss, including the metadata needed
//     to read it. The drive is responsible for its own cache.
//  3. A directory sync makes earlier renames, creations and removals durable. A rename is atomic.
//  4. CRC32C detects damage. No attacker who knows the salt forges data on the disk.
//  5. fallocate, or writing zeros, reserves blocks permanently. On a copy-on-write file system (btrfs, ZFS) this does
//     not hold. The log stays correct there, but fdatasync is slower, and any write can find the disk full.
//
// # Limitations
//
//   - If the last commit group is damaged after it was acknowledged, it looks exactly like a torn tail and is
//     truncated. Under "interval" and "never", the same holds for all commit groups that have no witness. The Verdict
//     reports the LSN from which records may be missing. With Config.SuspectTorn, the log is marked as suspect before
//     the truncation, so that the node consults its peers before it votes again.
//   - If the disk acknowledges the last write but stores none of it, the log ends cleanly in its previous state. Only
//     peers can detect this. If any part of the write was stored, the Verdict reports a torn tail, or Replay restores a
//     header that was written last.
//   - If the entire directory is replaced by an older copy, the result is a valid log. Only peers can detect this, so a
//     starting node asks them before it votes (see package paxos).
//   - Under "interval" and "never", a power loss can lose unsynced records, including votes and promises.
//   - The loss of the newest segments goes unnoticed if the seal that precedes them is damaged too.
package wal
