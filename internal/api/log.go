package api

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
)

const (
	// LogCommandsPath answers with [LogGroups]. Below it, each of [LogCommands] answers with lines of [LogFrame].
	LogCommandsPath = "/api/log-commands"
	// AMQPPath answers with [AMQPPorts], or carries an AMQP connection if the request is for a WebSocket.
	AMQPPath = "/api/amqp"
)

// LogFilters are the flags that select records.
var LogFilters = []string{"since", "from", "to", "kind", "vhost", "exchange", "queue", "key", "header", "body", "body-regexp", "selector", "where", "acked-by", "rejected-by", "unroutable", DecodeAsFlag, SchemaDataFlag, IncludeUndecodedFlag}

var logFormats = []string{"json", "output", "decode", "max-body", "separator"}

// LogCommands are the commands that a broker runs for a remote caller, with the flags that the caller may set as parameters. None of
// these flags may name a file or an address. The other parameters are group, argument, and caller: a [LogCaller].
var LogCommands = map[string][]string{
	"search":  slices.Concat(LogFilters, []string{"limit", "partial", "publisher", "json", "progress"}),
	"cat":     slices.Concat(LogFilters, logFormats, []string{"limit"}),
	"tail":    slices.Concat(LogFilters, logFormats, []string{"limit", "lines", "follow"}),
	"stat":    slices.Concat(LogFilters, []string{"limit", "by", "words", "bucket", "top", "json"}),
	"export":  slices.Concat(LogFilters, []string{"limit", "held", "at"}),
	"explain": {"message-id", "correlation-id", "trace-id", "since", "from", "to", "selector", "offset", "follow", "json", DecodeAsFlag, SchemaDataFlag},
	"audit":   {"since", "json"},
}

// LogGroups says which logs a user can read.
type LogGroups struct {
	Count  int            `json:"count"`  // of the cluster's raft groups
	Groups []int          `json:"groups"` // that may have records for the user; at least one
	VHosts map[string]int `json:"vhosts"` // the group of each of the user's virtual hosts
	// Shards has all groups of those hosts that are sharded.
	Shards map[string][]int `json:"shards,omitempty"`
}

// LogCaller is what a log command must know of its remote caller.
type LogCaller struct {
	URL     string `json:"url"`             // only printed, in suggested commands
	Width   int    `json:"width,omitempty"` // of the caller's terminal; 0 is a pipe
	Colours bool   `json:"colours,omitempty"`
	After   uint64 `json:"after,omitempty"` // the record after which an interrupted tail resumes
	// Listed is set by the broker: its last record when it listed the queues that the user may read.
	Listed uint64 `json:"listed,omitempty"`
}

// LogFrame is a piece of a log command's output. An empty frame shows that the command is still running.
type LogFrame struct {
	Out    []byte          `json:"out,omitempty"`
	Err    []byte          `json:"err,omitempty"`
	After  uint64          `json:"after,omitempty"`  // the output of a tail is complete up to this record
	Result json.RawMessage `json:"result,omitempty"` // facts about the output, for the calling command
	End    LogEnd          `json:"end,omitempty"`    // set in the last frame; without it the output is incomplete
	Reason string          `json:"reason,omitempty"`
}

// LogEnd says how a log command has ended.
type LogEnd string

// The ends of a log command.
const (
	LogDone     LogEnd = "done"
	LogFailed   LogEnd = "failed"
	LogUsage    LogEnd = "usage"
	LogFaults   LogEnd = "faults"    // it has finished, and warned of damage
	LogNotFound LogEnd = "not-found" // this group has no such message
	LogAgain    LogEnd = "again"     // the caller must resume the tail
)

// AMQPPorts are the addresses at which a node accepts AMQP without TLS.
type AMQPPorts struct {
	Addresses []string `json:"addresses"`
}

// LocalAddress returns the address at which a program on the same machine reaches a listener.
func LocalAddress(listener string) string {
	if address, _ := netip.ParseAddrPort(listener); address.Addr().IsUnspecified() {
		return fmt.Sprint("127.0.0.1:", address.Port())
	}
	return listener
}
