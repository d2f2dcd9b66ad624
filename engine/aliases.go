package engine

import "github.com/paxbench/paxbench/engine/api"

// StateMachine is the application state that a group replicates. [api.StateMachine] has its methods and rules. For an
// easier start, see [Simple].
type StateMachine = api.StateMachine

// DiskStateMachine is a StateMachine that keeps its state in your own database. See [api.DiskStateMachine].
type DiskStateMachine = api.DiskStateMachine

// ResultsBytesMax limits the total size of a slot's results. See [api.ResultsBytesMax].
const ResultsBytesMax = api.ResultsBytesMax

// Package [api] documents these types, with their fields and methods.
type (
	Replies  = api.Replies
	Snapshot = api.Snapshot
	Hasher   = api.Hasher
	Clocked  = api.Clocked
	Foreseer = api.Foreseer
	Migrator = api.Migrator

	ConcurrentQuerier = api.ConcurrentQuerier

	Checker   = api.Checker
	Digester  = api.Digester
	Sizer     = api.Sizer
	StateSize = api.StateSize

	CommandDone    = api.CommandDone
	CommandResult  = api.CommandResult
	Completion     = api.Completion
	CompletionFunc = api.CompletionFunc
	Result         = api.Result
	NotLeaderError = api.NotLeaderError
	MembersError   = api.MembersError

	Delivery         = api.Delivery
	Message          = api.Message
	TrimmedError     = api.TrimmedError
	Delivered        = api.Delivered
	DeliveredSlot    = api.DeliveredSlot
	DeliveredMessage = api.DeliveredMessage
	NotHeld          = api.NotHeld

	Situation      = api.Situation
	Backup         = api.Backup
	RefoundConfig  = api.RefoundConfig
	Refounding     = api.Refounding
	RefoundedGroup = api.RefoundedGroup
	MissingError   = api.MissingError
	GroupsError    = api.GroupsError
)
