package wal

import "github.com/millrace-mq/millrace/segment"

// Barrier returns the number of the last record for which Append's applied has returned. If applied takes a lock and applies records
// under it, then a goroutine that gets that lock after Barrier finds all records up to this number applied.
func (l *Log) Barrier() segment.LSN {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Last()
}

// BetweenAppends calls fn between two appends, with what Barrier returns. fn must be quick and must not call the log.
func (l *Log) BetweenAppends(fn func(last segment.LSN)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn(l.Last())
}

// Written is the number of bytes appended since Start, topology snapshots included. It only grows.
func (l *Log) Written() int64 { return l.written.Load() }
