// Package api declares the types and errors that pass between an application and the engine. Package engine has an
// alias for each of them, so a program need not import this package.
//
//   - To be replicated, implement [StateMachine] or [DiskStateMachine], with [Replies] and [Snapshot].
//   - A command ends in a [CommandResult], a [Result] or one of the errors, such as [ErrUnknown].
//   - A subscriber receives a [Delivery] for each slot.
//   - [Situation], [Backup] and [Refounding] serve the repair of a node or a cluster.
package api
