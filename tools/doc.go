// Package tools assembles the commands that work on a data folder or move messages.
//
// The commands are in internal/inspect, internal/transfer and internal/maintain, which do not import each other. Most read
// one log; this package runs them for each raft group that their flags select. Package command describes how to write one.
package tools
