// Package serve holds what 'paxbench serve' adds to the engine: its HTTP servers, and the settings that a joining node
// inherits from its cluster.
package serve
