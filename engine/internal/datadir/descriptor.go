package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/paxbench/paxbench/engine/internal/identity"
	"github.com/paxbench/paxbench/engine/paxos"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/engine/wal/vfs"
	"github.com/paxbench/paxbench/internal/feature"
)

// The descriptor holds the settings on which all nodes of a cluster must agree. This file compares it with the Config
// at every start. Package identity compares it with the peers' descriptors.

// compareDescriptor compares the Config with the data directory, before the log is opened. If they differ and the node
// has never voted, the Config replaces the stored settings.
func (l *Loader) compareDescriptor() (*identity.Agreement, error) {
	c := &l.Settings
	stored, err := identity.ReadDescriptor(c.DirFS(), c.Dir)
	if err != nil {
		return nil, err
	}
	a := &identity.Agreement{Dir: c.Dir, Own: c.descriptor(), Stored: stored, Reconnect: l.Host.Reconnect,
		MarkLog: l.markLog, Version: c.StateMachineVersion, Hold: c.HoldUpgrade, Log: l.Log}
	if err := a.Supported().Check(identity.Levels{Version: stored.Version}); err != nil {
		return nil, fmt.Errorf("engine: %s: %w", c.Dir, err)
	}
	if err := c.checkStoreVersions(); err != nil {
		return nil, err
	}
	was := stored.Descriptor
	// A node that has never voted also forgets these settings, which do not always stop one that has.
	regrouped := was[identity.Groups] != "" && was[identity.Groups] != a.Own[identity.Groups]
	unnamed := was[identity.StateMachine] != "" && c.StateMachineName == ""
	// These may change; checkGroups and checkSharding say when the groups may not.
	was[identity.Lease], was[identity.Learn], was[identity.Groups] = "", "", ""
	id, hasLog := wal.Whose(c.FS, c.WALDir())
	l.wasEmpty = !hasLog && stored == identity.Stored{} && len(snapshotGroups(c.SnapshotFS, c.SnapDir())) == 0
	if hasLog {
		if id.Cluster != c.Cluster || id.Node != c.Node {
			return a, nil // the log belongs to another node or cluster, which opening it will report
		}
		if err := c.checkHold(stored); err != nil {
			return nil, err
		}
		// The log's identity records some of the settings too. Unlike the descriptor file, it exists in the data of
		// every release.
		logged := c.asLogged(id)
		d := logged.descriptor()
		was[identity.Mode], was[identity.Quorums] = d[identity.Mode], d[identity.Quorums]
		was[identity.Auxiliary] = d[identity.Auxiliary]
		if !logged.Join || !c.Join {
			// Skip the members if a joined node is started without Join. Opening the log gives a clearer error for
			// that.
			was[identity.Members] = d[identity.Members]
		} else {
			c.loggedNodes = id.Members
		}
		if _, differs := was.Differs(a.Own); !differs {
			c.loggedQuorums = &logged.Quorums
		}
	}
	setting, differs := was.Differs(a.Own)
	sameLog := !hasLog || id.Protocol == c.protocol() && slices.Equal(id.Members, c.logNodes())
	forgets := hasLog && (regrouped || unnamed)
	if !differs && sameLog && !forgets {
		return a, nil
	}
	if a.Amended, err = l.amend(stored, hasLog); err != nil {
		return nil, err
	}
	switch {
	case a.Amended:
		l.Log.Info("the settings have changed since the last start; accepted, because this node has never voted")
		a.Stored = identity.Stored{}
	case !differs:
	case l.Rejoin && errors.Is(checkRejoin(Examine(*c)), ErrMembersChanged): // Loader.rejoin reports the real problem
	default:
		why := fmt.Sprintf("this node has %v %s on disk, but is started with %s", setting, was[setting], a.Own[setting])
		if setting == identity.Mode && hasLog {
			why = fmt.Sprintf("this log was written by protocol %q, not by %q", was[setting], a.Own[setting])
		}
		remedy := "the setting cannot change any more, so correct " + setting.Source()
		if setting == identity.Members && stored.Restored {
			remedy = "if you are restoring a cluster of several nodes, empty this directory and run 'paxbench restore' " +
				"with --node and --peers on every node; otherwise correct " + setting.Source()
		}
		return nil, &wal.IdentityError{Dir: c.Dir, Reason: why + ": " + remedy}
	}
	return a, nil // any remaining difference is in the log's identity, and opening the log reports it
}

// checkHold refuses HoldUpgrade for a log below the lowest level. The node would store that level with its first peer, and so
// end the hold.
func (c *Settings) checkHold(stored identity.Stored) error {
	if !c.HoldUpgrade || stored.Level >= feature.Lowest {
		return nil
	}
	if stored == (identity.Stored{}) && wal.RefusesOlderBuilds(c.DirFS(), c.WALDir()) {
		return nil // the operator has removed a damaged descriptor, and the peers know the level
	}
	return fmt.Errorf("engine: %s is at level %d, and this build cannot hold a cluster below level %d: stop all nodes and "+
		"start them without --hold-upgrade (Config.HoldUpgrade), after which you cannot roll back; or run the previous "+
		"build, whose data is unchanged", c.Dir, stored.Level, feature.Lowest)
}

// amend replaces the settings recorded in the log with those in the Config, and reports whether it did. That is allowed
// only if the node has no data, and if the handshake is enabled so that its peers will check the new settings.
func (l *Loader) amend(stored identity.Stored, hasLog bool) (bool, error) {
	c := &l.Settings
	switch {
	case stored.Restored || len(snapshotGroups(c.SnapshotFS, c.SnapDir())) > 0:
		return false, nil
	case !hasLog:
		return true, nil
	case !l.Handshake || stored == identity.Stored{}:
		return false, nil
	}
	err := wal.Amend(l.walConfig())
	if errors.Is(err, wal.ErrHistory) || errors.As(err, new(*wal.CorruptError)) {
		return false, nil
	}
	return err == nil, err
}

// storeDescriptor brings the descriptor file up to date, once the log is open and the directory is locked.
func (l *Loader) storeDescriptor(a *identity.Agreement) error {
	c, was := &l.Settings, a.Stored
	if l.Bootstrap { // the log is new, so any descriptor file belongs to an earlier log
		a.Stored = identity.Stored{}
	}
	// Without a handshake, the members would take on this node's level, before a typed service has checked their builds.
	bindsPeers := !l.Handshake && (c.Join || l.Rejoin)
	if (l.Bootstrap || a.Amended) && l.Handshake || l.Bootstrap && !c.Join && !l.Rejoin && !l.Unattended && !l.Simulated {
		// A handshake lowers it if the cluster runs the last release. Without one, only a new cluster starts this high.
		a.Stored.Level = cmp.Or(l.FirstLevel, identity.Level)
		a.Stored.Version = a.Version
	} else if (l.Bootstrap || l.wasEmpty) && !bindsPeers {
		a.Stored.Level = max(a.Stored.Level, feature.Lowest)
	}
	if a.Stored.Level > 0 { // a new, amended or replaced log has no mark yet
		err := l.markLog()
		if err != nil && (l.Bootstrap || a.Amended || !vfs.IsFull(err)) { // on a full disk, the next start tries again
			return err
		}
	}
	a.Own.Fill(a.Stored.Descriptor, identity.Members, identity.StateMachine, identity.Origin)
	if !c.Join {
		a.Own.Fill(identity.Descriptor{identity.Origin: identity.NoOrigin}, identity.Origin)
	}
	if a.Own = a.Own.Normal(); a.Own[identity.Quorums] == identity.Majority {
		// Use the default sizes, so that the quorums remain a majority on every node after a membership change.
		c.Quorums = paxos.Quorums{}
	}
	// Two changes are stored only after a handshake has confirmed them: a longer lease, and a state machine name that the
	// directory did not have before. Until then the node can grant no lease, and restarting it is enough to correct a
	// mistake. A transport without a handshake delivers frames at once.
	now := a.Own
	granted, _ := time.ParseDuration(a.Stored.Descriptor[identity.Lease])
	if c.Lease > granted && l.Handshake {
		now[identity.Lease] = granted.String()
	} else if c.Lease < granted && !l.Simulated {
		l.Log.Info("the lease is shorter than at the last start: waiting until the old one has expired", "wait", granted)
		time.Sleep(granted)
	}
	if !l.Bootstrap && !a.Amended && l.Handshake {
		now[identity.StateMachine] = a.Stored.Descriptor[identity.StateMachine]
	}
	l.keepFormerGroups(&now, a.Stored.Descriptor)
	a.Stored.Descriptor, l.Descriptor = now, a
	if a.Stored == was {
		return nil
	}
	if err := c.DirFS().MkdirAll(c.Dir); err != nil {
		return fmt.Errorf("engine: make directory: %w", err)
	}
	err := a.Stored.Write(c.DirFS(), c.Dir)
	if vfs.IsFull(err) && !l.Bootstrap && !a.Amended && (l.Handshake || c.Lease <= granted) {
		return nil // safe to skip: the log records the essential settings, and the next start tries again
	}
	return err
}

// writeOrigin marks a new data directory as restored from the data whose digest is origin. The state machine's name may
// be empty. The node adds the other settings at its first start.
func (c *Settings) writeOrigin(origin uint64, stateMachine string) error {
	if err := wal.RefuseOlderBuilds(c.DirFS(), c.WALDir()); err != nil {
		return err
	}
	d := identity.Descriptor{identity.Origin: fmt.Sprintf("%016x", origin), identity.StateMachine: stateMachine,
		identity.Groups: strconv.Itoa(c.Groups)}
	return identity.Stored{Descriptor: d, Restored: true, Level: identity.Level,
		Version: c.StateMachineVersion}.Write(c.DirFS(), c.Dir)
}

// markLog makes v0.1.0 and v0.2.0 refuse this node's log. They read no level, so they would misread its entries, or call them
// corrupt and advise a repair.
func (l *Loader) markLog() error {
	if l.Simulated {
		return nil
	}
	return wal.RefuseOlderBuilds(l.DirFS(), l.WALDir())
}
