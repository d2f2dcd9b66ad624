// Package compat checks that the working tree keeps the names of every release in testrelease.Commits. It contains only
// tests, which need the repository's history and download apidiff on first use:
//
//	go test -count=1 -trimpath -tags compat ./internal/test/compat
//
// The tests compare:
//   - the exported API of every non-internal package, with apidiff;
//   - the fields and methods of each type that has become an alias, which is otherwise no difference;
//   - subcommands and flags, including hidden ones, with their aliases, shorthands and types;
//   - the exit code constants and the HTTP routes of the command;
//   - the names and JSON types of the fields of every struct that has json tags;
//   - the names, types and labels of the metrics that a running node serves.
//
// A new exported name, command, flag or shorthand fails unless added.txt lists it, with a reason. Other additions pass.
// Any other difference fails unless accepted.txt lists it.
//
// The check for additions does not see:
//   - the members of an internal or unexported type that is reachable only through a field, variable, parameter or
//     result, including the fields of an embedded internal type whose name is exported;
//   - the module's root package;
//   - files that are built only for other systems;
//   - the repository's other modules.
package compat
