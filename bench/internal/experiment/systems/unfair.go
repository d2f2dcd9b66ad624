package systems

import (
	"slices"

	"github.com/paxbench/paxbench/internal/render"
)

// Unfair lists the ways in which this comparison favors one side. It is empty unless this engine is compared with
// another system.
func (r *Record) Unfair() []render.Part {
	p := &r.Plan
	has := p.compares
	if len(p.Systems) < 2 || !has(Own) {
		return nil
	}
	parts := []render.Part{{Name: "UNFAIR", Words: "in paxbench's favor"}, {Name: "UNFAIR", Words: "in the others' favor"},
		{Name: "NOT MEASURED"}}
	const ours, theirs, missing = 0, 1, 2
	shared, outages := r.Config.Extra["hosts"] == "", len(p.AllFaults()) > 0
	reads := p.has(Reads) || p.Overwrites > 0
	weakReads := slices.ContainsFunc(p.Systems, func(s string) bool { return r.Systems[s] != nil && !r.Systems[s].Linearizable })
	for _, item := range []struct {
		part  int
		holds bool
		text  string
	}{
		{ours, shared, "The nodes share their cores with the load, which hurts the systems that need more CPU time."},
		{ours, r.Config.Extra["sync_time"] != "", "A delayed sync ends late when the cores are busy, which hurts the " +
			"systems that need more CPU time."},
		{ours, true, "paxbench's authors chose the load and tuned paxbench for it; the others run with the settings shown. " +
			"It also does less: etcd keeps a multi-version B+tree, NATS a stream, and ZooKeeper a tree with sessions and ACLs."},
		{ours, true, "Its nodes skip the watch for a shortage of memory or disk space, which in production costs " +
			"CPU time and may slow or refuse writes."},
		{ours, p.Store != "disk", "Its store is a map in memory, while etcd's and NATS's are on disk."},
		{ours, r.skipsSyncs(), "It does not sync every write, whereas the others do unless their settings say otherwise."},
		{ours, p.Store == "disk", "Its store commits as rarely as every 10 s and relies on the log in between, while " +
			"etcd's commits every 100 ms. A short sample may contain no commit, and with few keys a commit writes little."},
		{ours, reads && (has("nats") || has(jvm)), "NATS and ZooKeeper use their strongest reads, which are slower " +
			"than their defaults."},
		{ours, !p.OwnClients, "Its client packs concurrent calls into one request and talks to the leader. The other " +
			"clients send a request for each call, possibly through a follower."},
		{ours, p.OwnClients && (p.has(Packed) || p.Overwrites > 0), "When callers share one client, its client packs their calls into one " +
			"request, and the others send a request for each."},
		{ours, true, "The load generator spends more on each call to another system: a goroutine switch, a timer and a " +
			"history entry. Every system's writes are read back, but only the others' reads are checked for linearizability."},
		{ours, true, "Its keys have 9 bytes. The others' have about 25 more, for a prefix that names the run."},
		{ours, len(p.Faults) > 0, "Its default election timeout is short, and it starts an election as soon as the " +
			"leader's connections close. A machine that dies closes none. The others' defaults suit slower networks."},
		{ours, outages && p.RequestTimeout > 0, "Its client resends a write safely until the request timeout, so a " +
			"short failover only delays the write. A write to another system is sent once, so more of them fail in " +
			"an equally long outage. That holds even for a write that was refused for lack of a leader, which an " +
			"application could safely repeat."},
		{ours, outages, "The adapters turn off what the client libraries do to ride out a failover, so that a refused " +
			"write's outcome is known: NATS's two retries and its reconnect buffer, ZooKeeper's queue for a lost " +
			"connection, and etcd's wait for a leader."},
		{ours, outages, "Its client leaves a silent node after about 250 ms, and reconnects after 2 to 100 ms. The others " +
			"reconnect after 100 ms, and their calls to a silent node wait for the timeout or a keep-alive."},
		{ours, p.OwnClients, "The other systems' nodes are asked who leads once a second, and every 25 ms during an " +
			"outage, which costs them CPU time."},
		{ours, has("nats") && r.Systems["nats"] != nil && r.Systems["nats"].Durable,
			"NATS syncs every write, for equal durability. That is not its own default."},
		{ours, has(jvm), "A JVM may keep getting faster after the warm-up, and it is still cold in an outage run."},

		{theirs, true, "The load is single calls, so paxbench's faster block API is not used."},
		{theirs, p.OwnClients, "The adapters shorten the clients' reconnect pauses and, unless the routing setting " +
			"says otherwise, send calls to the leader, as paxbench's client does. An application has to do that itself. " +
			"Spreading the calls over all nodes may give more throughput."},
		{theirs, outages && p.RequestTimeout > 0, "paxbench may give up before the request timeout: calls in one request " +
			"share the first one's deadline, and its client and leader drop a queued request that they expect to be late."},
		{theirs, has(jvm) && p.JVMWarmup > p.Warmup, "ZooKeeper gets a longer warm-up, except in outage runs."},
		{theirs, reads && weakReads, "paxbench's reads are linearizable, which not every system promises."},
		{theirs, shared, "The nodes share a disk, which may narrow the differences."},
		{theirs, outages && p.Parallel > 1, "Outages that are measured in parallel compete for the cores, which " +
			"distorts the shortest ones most."},

		{missing, p.Overwrites > 0, "Data that outgrows the memory, and a store that has been overwritten for hours."},
		{missing, p.Overwrites == 0, "Data that outgrows the memory, large snapshots, and long logs to replay."},
		{missing, p.Long == 0 && p.Overwrites == 0, "Snapshots and compactions, because all runs are short."},
	} {
		if item.holds {
			parts[item.part].Text = append(parts[item.part].Text, item.text)
		}
	}
	return parts
}
