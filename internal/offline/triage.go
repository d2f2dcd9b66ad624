package offline

import (
	"errors"
	"io/fs"
	"net"
	"slices"
	"syscall"

	"github.com/paxbench/paxbench/engine/api"
	"github.com/paxbench/paxbench/engine/wal"
	"github.com/paxbench/paxbench/internal/remedy"
)

// This file finds the cause and the remedy of an error from opening or checking a node's data directory.

// Remedy returns the remedy for err. It calls examine, which may read the whole log, only if it knows the cause.
func Remedy(err error, flags remedy.Flags, examine func() api.Situation) remedy.Remedy {
	if e, ok := errors.AsType[*remedy.Error](err); ok {
		return e.Remedy
	}
	c := remedy.Case{Cause: Cause(err), Flags: flags}
	switch c.Cause {
	case remedy.Unknown, remedy.InUse, remedy.NoAccess:
		return remedy.For(c)
	case remedy.HasRun:
		if flags.Unattended { // the node tried to bootstrap only because it found no log
			c.Cause = remedy.LogGone
		}
	}
	if e, ok := errors.AsType[*wal.IdentityError](err); ok {
		c.Path = e.Dir
	}
	if e, ok := errors.AsType[*api.GroupsError](err); ok {
		c.Groups = e.Founded
	}
	c.Situation = remedy.Situation(examine())
	return remedy.For(c)
}

// Explain adds the remedy to err, unless err has one or none is known.
func Explain(err error, flags remedy.Flags, examine func() api.Situation) error {
	if errors.As(err, new(*remedy.Error)) {
		return err
	}
	return Remedy(err, flags, examine).Wrap(err)
}

// Cause returns the cause of err.
func Cause(err error) remedy.Cause {
	if e, ok := errors.AsType[*remedy.Error](err); ok {
		return e.Remedy.Case.Cause
	}
	sentinel, isSentinel := errors.AsType[*remedy.Sentinel](err)
	identity, isIdentity := errors.AsType[*wal.IdentityError](err)
	missing, isMissing := errors.AsType[*api.MissingError](err)
	switch {
	// These come first, because a file that cannot be opened may be reported as missing or corrupt.
	case errors.Is(err, wal.ErrInUse):
		return remedy.InUse
	case errors.Is(err, api.ErrStoreLocked):
		return remedy.StoreInUse
	case isDenied(err):
		return remedy.NoAccess
	case isAny(err, syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM):
		return remedy.Unknown // the engine says what a shortage needs

	case isSentinel:
		return sentinel.Cause
	case errors.Is(err, wal.ErrNotBootstrapped):
		return remedy.Empty
	case errors.Is(err, wal.ErrHistory):
		return remedy.HasRun
	case isIdentity && identity.Lost():
		return remedy.IdentityGone
	case isIdentity:
		return remedy.OtherNode
	case errors.As(err, new(*api.GroupsError)):
		return remedy.OtherGroups
	case errors.As(err, new(*wal.TornError)):
		return remedy.TornTail
	case errors.As(err, new(*wal.UnrepairableError)):
		return remedy.UnusableLog
	case errors.As(err, new(*wal.CorruptError)):
		return remedy.CorruptLog
	case errors.Is(err, syscall.ENOTDIR):
		return remedy.NotDirectory
	case isMissing && missing.Store != "", errors.Is(err, api.ErrStoreFailed):
		return remedy.StoreDamaged
	case isMissing:
		return remedy.SnapshotGone
	}
	return remedy.Unknown
}

// isDenied reports whether access to a file was denied. A privileged port or a firewall gives the same errno.
func isDenied(err error) bool {
	return isAny(err, fs.ErrPermission, syscall.EROFS) && !errors.As(err, new(*net.OpError))
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
