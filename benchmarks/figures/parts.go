package main

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// part is a benchmark of which the page shows one number.
type part struct{ what, benchmark, unit string }

var partPackages = []struct {
	path, time string
	parts      []part
}{
	{"wal", "1s", []part{
		{"append of 64 records of 1 KiB, not synced", "Append/os/64x1024/wait=false", "ns/op"},
		{"the same, with a sync after each append", "Append/disk/64x1024/wait=true", "ns/op"},
		{"one publisher that waits for each sync", "GroupCommit/publishers=1", "records/s"},
		{"256 such publishers", "GroupCommit/publishers=256", "records/s"},
		{"read of a cached record", "View", "ns/op"},
		{"sequential read of a 1 KiB record from disk", "ColdRead/in_order/disk", "ns/record"},
		{"random read of a record from disk", "ColdRead/anywhere/disk", "ns/record"},
	}},
	{"wal", "3x", []part{
		{"compaction, input rate", "Relocate", "MB/s"},
	}},
	{"index", "200x", []part{
		{"checkpoint of 10,000 unchanged queues", "Checkpoint/queues=10000/pushes=0", "ns/op"},
		{"the same with one new message in each", "Checkpoint/queues=10000/pushes=1", "ns/op"},
	}},
	{"index", "1s", []part{
		{"enqueue, deliver and ack of one message", "PushNextSettle/window=100", "ns/op"},
	}},
	{"router", "100ms", []part{
		{"routing with 1,000 direct bindings", "Route/direct/1000", "ns/op"},
		{"10,000 topic bindings that do not match", "Route/topic-idle/10000", "ns/op"},
		{"10,000 headers bindings that do not match", "Route/headers-idle/10000", "ns/op"},
	}},
	{"benchmarks/load", "300000x", []part{
		{"allocations per persistent message, whole broker", "WholePath/confirm-1k", "allocs/msg"},
	}},
}

// benchPattern selects these benchmarks for 'go test -bench', without the other sub-benchmarks of their functions.
func benchPattern(parts []part) string {
	var patterns []string
	for _, p := range parts {
		patterns = append(patterns, "^Benchmark"+strings.ReplaceAll(regexp.QuoteMeta(p.benchmark), "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
}

// measured finds the number of a part in what 'go test -bench' printed.
func measured(out string, p part) string {
	found := first(out, `(?m)^Benchmark`+regexp.QuoteMeta(p.benchmark)+`(?:-\d+)?\s.*?\s([0-9.]+) `+regexp.QuoteMeta(p.unit)+`(?:\s|$)`)
	n, err := strconv.ParseFloat(found, 64)
	if err != nil {
		return cmp.Or(found, "?")
	}
	switch {
	case strings.HasPrefix(p.unit, "ns/"):
		return short(time.Duration(n + 0.5))
	case n < 100:
		return strconv.FormatFloat(n, 'g', 2, 64) + " " + p.unit
	}
	return thousands(int64(n+0.5)) + " " + p.unit
}

// short words a duration with three digits.
func short(d time.Duration) string {
	unit, name := time.Duration(1), "ns"
	switch {
	case d >= time.Second:
		unit, name = time.Second, "s"
	case d >= time.Millisecond:
		unit, name = time.Millisecond, "ms"
	case d >= time.Microsecond:
		unit, name = time.Microsecond, "µs"
	}
	return strconv.FormatFloat(float64(d)/float64(unit), 'g', 3, 64) + " " + name
}

func thousands(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
