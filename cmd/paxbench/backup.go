package main

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/paxbench/paxbench/bench/cluster"
	"github.com/paxbench/paxbench/bench/output"
	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/bounded"
	"github.com/paxbench/paxbench/wire"
	"github.com/spf13/cobra"
)

// A backup is a tar archive. It holds a description and a snapshot for each group, followed by a final entry that marks
// the archive as complete:
//
//	group-1/backup.json  an engine.Backup
//	group-1/NAME         the snapshot file, as a node stores it
//	whole.json           a backupEnd
const (
	backupDescription = "backup.json"
	backupEndEntry    = "whole.json"
	backupVersion     = 1
)

type backupEnd struct {
	SchemaVersion int       `json:"schema_version"`
	Groups        int       `json:"groups"`
	Time          time.Time `json:"time"` // the backup contains every write acknowledged before this time
}

// backupConfig holds the flags of the backup command.
type backupConfig struct {
	targets   []string
	clusterID uint64
	tls       string
	output    string
}

func newBackup(a *app) *cobra.Command {
	c := &backupConfig{}
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Take a consistent copy of a running cluster",
		Long: `backup copies the state of a running cluster to a file or to standard output, without interrupting
clients. The backup contains every write that was acknowledged before it started. It is taken from an up-to-date read
replica or follower if there is one, and its checksums are verified during the transfer.

Use 'paxbench restore' to create a new cluster from the backup.`,
		Example: `  paxbench backup --targets 127.0.0.1:7001 --cluster-id 7 -o monday.backup
  paxbench backup --targets 127.0.0.1:7001 --cluster-id 7 | ssh store 'cat > monday.backup'`,
		Args: noArgs,
	}
	fs := cmd.Flags()
	clusterFlags(fs, &c.targets, &c.clusterID, &c.tls)
	fs.StringVarP(&c.output, "output", "o", "", "file to write the backup to (default: standard output)")
	configFlags(cmd, a, func() error {
		if c.output == "" && isTerminal(a.out) {
			return usagef("a backup is binary data and cannot go to a terminal: name a file with --output, or use a pipe")
		}
		return a.backup(c)
	})
	return cmd
}

func (a *app) backup(c *backupConfig) error {
	a.begin()
	ctx, release := interruptible()
	defer release()
	nodes, err := targetNodes("backup", c.targets, c.clusterID, c.tls)
	if err != nil {
		return err
	}
	if c.output == "" {
		return interrupted(ctx, a.copyCluster(ctx, nodes, a.out))
	}
	if err := output.Check(c.output); err != nil {
		return fmt.Errorf("--output %s: %w", c.output, err)
	}
	copied, w := io.Pipe()
	go func() { w.CloseWithError(a.copyCluster(ctx, nodes, w)) }()
	err = output.Copy(c.output, copied, 0o600)
	copied.Close() // stops copyCluster if writing the file failed, for example on a full disk
	var unreachable *cluster.UnreachableError
	if errors.As(err, &unreachable) {
		return unreachable // this error needs no further context
	}
	return interrupted(ctx, err)
}

// copyCluster writes a backup archive of all groups to out.
func (a *app) copyCluster(ctx context.Context, nodes cluster.Nodes, out io.Writer) error {
	end := backupEnd{SchemaVersion: backupVersion, Groups: 1, Time: time.Now().UTC()}
	w := tar.NewWriter(out)
	for g := 1; g <= end.Groups; g++ {
		b, err := copyGroup(ctx, nodes, wire.GroupID(g), end.Time, w)
		for begun := time.Now(); errors.Is(err, errNoLeader) && g > 1 && time.Since(begun) < electionWait &&
			ctx.Err() == nil; {
			time.Sleep(retryInterval) // the group may be in the middle of an election
			b, err = copyGroup(ctx, nodes, wire.GroupID(g), end.Time, w)
		}
		if err != nil {
			return fmt.Errorf("backup of group %d: %w", g, err)
		}
		end.Groups = b.Groups
		a.warnf("group %d: slot %d, %d bytes, from node %d", g, b.Slot, b.Size, b.Node)
	}
	if err := errors.Join(writeJSON(w, backupEndEntry, end.Time, end), w.Close()); err != nil {
		return err
	}
	a.warnf("the backup contains every write acknowledged before %s", end.Time.Format(time.RFC3339))
	return nil
}

func writeJSON(w *tar.Writer, name string, at time.Time, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		err = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text)), Mode: 0o600, ModTime: at})
	}
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

var errNoLeader = errors.New("no leader answers, so the latest acknowledged write is unknown; use 'paxbench refound' " +
	"on copies of the data directories")

// electionWait is how long a multi-group backup waits for a leaderless group to elect a leader.
const electionWait = 10 * time.Second

// copyGroup writes the archive entries of group g. It asks the nodes for their state one at a time until one delivers,
// and asks the leader last.
func copyGroup(ctx context.Context, nodes cluster.Nodes, g wire.GroupID, at time.Time, w *tar.Writer) (engine.Backup, error) {
	var b engine.Backup
	found, err := nodes.Find(ctx)
	if err != nil {
		return b, err
	}
	type source struct {
		node   *client.Node
		status engine.Status
	}
	var sources []source
	minSlot, leader := wire.Slot(0), false
	defer func() {
		for _, s := range sources {
			s.node.Close()
		}
	}()
	var why error
	for _, m := range found.All() {
		if m.Err != nil {
			continue
		}
		n, err := nodes.Dial(ctx, m.Addr, g)
		if err != nil {
			why = err
			continue
		}
		s := source{node: n}
		sources = append(sources, s)
		text, err := n.Admin(ctx, "status")
		if err == nil {
			err = json.Unmarshal(text, &s.status)
		}
		if err != nil {
			why = err
			continue
		}
		sources[len(sources)-1] = s
		if s.status.Leader != s.status.Node {
			continue
		}
		// The leader's applied slot is not a safe lower bound, because a new leader may not yet have applied everything
		// that its predecessor acknowledged. A linearizable query waits until it has. The query is empty, and it does
		// not matter if the state machine rejects it.
		_, slot, err := n.Query(ctx, nil, wire.QueryLinearizable)
		if err != nil && !errors.Is(err, client.ErrInvalid) {
			why = err
			continue
		}
		minSlot, leader = max(minSlot, slot), true
	}
	if !leader && (len(sources) == 0 || sources[0].status.Mode == "multi") {
		return b, errors.Join(errNoLeader, why)
	}
	slices.SortStableFunc(sources, func(a, b source) int {
		// least busy first: read replicas, then followers, then the leader
		return sourceRank(a.status) - sourceRank(b.status)
	})
	for _, s := range sources {
		text, err := s.node.Admin(ctx, fmt.Sprintf("backup %d", minSlot))
		if err == nil {
			err = json.Unmarshal(text, &b)
		}
		if err == nil {
			return b, writeGroup(ctx, s.node, &b, at, w)
		}
		why = err
	}
	return b, why
}

func sourceRank(s engine.Status) int {
	switch {
	case s.ReadReplica:
		return 0
	case s.Leader != s.Node:
		return 1
	}
	return 2
}

// writeGroup writes a group's description, and then streams its snapshot from node n into the archive.
func writeGroup(ctx context.Context, n *client.Node, b *engine.Backup, at time.Time, w *tar.Writer) error {
	dir := fmt.Sprintf("group-%d/", b.Group)
	if err := writeJSON(w, dir+backupDescription, at, b); err != nil {
		return err
	}
	if err := w.WriteHeader(&tar.Header{Name: dir + snapshot.Name(b.Group, b.Slot), Size: int64(b.Size), Mode: 0o600,
		ModTime: at}); err != nil {
		return err
	}
	check := snapshot.NewCheck()
	for left := int64(b.Size); left > 0; {
		piece, err := n.Admin(ctx, "backup next")
		if err == nil && len(piece) == 0 {
			err = io.ErrUnexpectedEOF
		}
		if err == nil {
			check.Write(piece)
			_, err = w.Write(piece)
		}
		if err != nil {
			return err
		}
		left -= int64(len(piece))
	}
	return check.Err()
}

// restoreConfig holds the flags of the restore command.
type restoreConfig struct {
	to        string
	node      uint32
	clusterID uint64
}

func newRestore(a *app) *cobra.Command {
	c := &restoreConfig{}
	cmd := &cobra.Command{
		Use:   "restore FILE --to NEWDIR",
		Short: "Create a new cluster from a backup",
		Long: `restore creates the data directory of a new single-node cluster from a file written by 'paxbench
backup'. The new cluster gets its own cluster UUID, so the old cluster may keep running: their nodes never form a
quorum together, and clients of the old cluster get an error from the new one. Add more nodes with 'paxbench members
add'.`,
		Example: `  paxbench restore monday.backup --to data/new
  paxbench restore - --to data/new < monday.backup`,
		Args: oneArg("one file that 'paxbench backup' has written"),
		RunE: func(_ *cobra.Command, args []string) error {
			if c.to == "" {
				return usagef("restore needs --to: a new data directory")
			}
			a.begin()
			return a.restore(c, args[0])
		},
	}
	fs := cmd.Flags()
	fs.StringVar(&c.to, "to", "", "data directory for the new node; must be empty or not exist")
	fs.Uint32Var(&c.node, "node", 0, "ID of the new node (default: the node that the backup came from)")
	fs.Var(&parsed[uint64]{kind: "id", value: &c.clusterID, parse: parseClusterID}, "cluster-id",
		"ID of the new cluster (default: the old cluster's ID)")
	return cmd
}

func (a *app) restore(c *restoreConfig, name string) error {
	in := a.in
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		defer f.Close()
		in = f
	}
	to, err := filepath.Abs(c.to)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(to), 0o700)
	}
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	tmp, err := os.MkdirTemp(filepath.Dir(to), ".restore-*") // prefer the disk that will hold the data directory
	if err != nil {
		// the data directory may be a mounted volume whose parent is read-only
		tmp, err = os.MkdirTemp("", "paxbench-restore-*")
	}
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	defer os.RemoveAll(tmp)
	backups, files, end, err := unpackBackup(in, tmp)
	if err != nil {
		return fmt.Errorf("restore: %s: %w", name, err)
	}
	p, err := engine.PlanRestore(engine.RefoundConfig{Dir: c.to, Node: wire.NodeID(c.node),
		Cluster: wire.ClusterID(c.clusterID)}, backups, files)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Write(); err != nil {
		return err
	}
	for _, b := range backups {
		fmt.Fprintf(a.stdout(), "group %d: restored up to slot %d, including every write acknowledged before %s\n",
			b.Group, b.Slot, end.Time.Format(time.RFC3339))
	}
	a.printNextSteps(p, c.to)
	return nil
}

// backupJSONMax limits the size of a JSON entry in a backup. A real entry has a few hundred bytes.
const backupJSONMax = 1 << 20

// readJSON decodes the archive entry with header h into v.
func readJSON(r io.Reader, h *tar.Header, v any) error {
	if h.Size > backupJSONMax {
		return fmt.Errorf("entry %q is larger than the limit of %d MiB", h.Name, backupJSONMax>>20)
	}
	text, err := io.ReadAll(r)
	if err == nil {
		err = bounded.CheckJSON(text)
	}
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return fmt.Errorf("entry %q: %w", h.Name, err)
	}
	return nil
}

// unpackBackup reads a backup archive. It extracts the snapshots into dir and returns their paths, the description of
// each group, and the final entry.
func unpackBackup(in io.Reader, dir string) (backups []engine.Backup, files []string, end backupEnd, err error) {
	complete := false
	for r := tar.NewReader(in); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, end, fmt.Errorf("not a backup, or cut short: %w", err)
		}
		switch base := filepath.Base(h.Name); {
		case h.Name == backupEndEntry:
			if err := readJSON(r, h, &end); err != nil {
				return nil, nil, end, err
			}
			if end.SchemaVersion != backupVersion {
				return nil, nil, end, fmt.Errorf("the backup has format version %d, but this build reads version %d: "+
					"use the build that created it", end.SchemaVersion, backupVersion)
			}
			complete = true
		case base == backupDescription:
			var b engine.Backup
			if err := readJSON(r, h, &b); err != nil {
				return nil, nil, end, err
			}
			if backups = append(backups, b); len(backups) > engine.GroupsMax {
				return nil, nil, end, fmt.Errorf("the backup has more than the limit of %d groups", engine.GroupsMax)
			}
		default:
			if _, _, ok := snapshot.ParseName(base); !ok {
				return nil, nil, end, fmt.Errorf("not a backup: unexpected entry %q", h.Name)
			}
			file := filepath.Join(dir, base)
			f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err == nil {
				_, err = io.Copy(f, r)
				err = errors.Join(err, f.Close())
			}
			if err != nil {
				return nil, nil, end, err
			}
			files = append(files, file)
		}
	}
	if !complete {
		return nil, nil, end, errors.New("not a backup, or cut short: the last entry is missing")
	}
	return backups, files, end, nil
}
