package measure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/perf/benchfmt"
)

// micro is a Go benchmark of which the page shows one number.
type micro struct{ what, benchmark, unit string }

var microPackages = []struct {
	path, time string
	parts      []micro
}{
	{"wal", "1s", []micro{
		{"append of 64 records of 1 KiB, not synced", "Append/os/64x1024/wait=false", "ns/op"},
		{"the same, with a sync after each append", "Append/disk/64x1024/wait=true", "ns/op"},
		{"one publisher that waits for each sync", "GroupCommit/publishers=1", "records/s"},
		{"256 such publishers", "GroupCommit/publishers=256", "records/s"},
		{"read of a cached record", "View", "ns/op"},
		{"sequential read of a 1 KiB record from disk", "ColdRead/in_order/disk", "ns/record"},
		{"random read of a record from disk", "ColdRead/anywhere/disk", "ns/record"},
	}},
	{"wal", "3x", []micro{
		{"compaction, input rate", "Relocate", "MB/s"},
	}},
	{"index", "200x", []micro{
		{"checkpoint of 10,000 unchanged queues", "Checkpoint/queues=10000/pushes=0", "ns/op"},
		{"the same with one new message in each", "Checkpoint/queues=10000/pushes=1", "ns/op"},
	}},
	{"index", "1s", []micro{
		{"enqueue, deliver and ack of one message", "PushNextSettle/window=100", "ns/op"},
	}},
	{"router", "100ms", []micro{
		{"routing with 1,000 direct bindings", "Route/direct/1000", "ns/op"},
		{"10,000 topic bindings that do not match", "Route/topic-idle/10000", "ns/op"},
		{"10,000 headers bindings that do not match", "Route/headers-idle/10000", "ns/op"},
	}},
	{"internal/message", "200ms", []micro{
		{"converting the usual properties from AMQP 1.0", "AMQP1/publish", "ns/op"},
	}},
	{"tools/internal/inspect", "3x", []micro{
		{"search by header in cached 1 KiB messages, on one core", "LogCatHeader", "MB/s"},
	}},
	{"server/internal/broker", "1x", []micro{
		{"compression of a cold backlog of JSON orders", "ColdBacklog/queues=1/old", "ratio"},
		{"its drain, uncompressed", "ColdBacklog/queues=1/fresh", "drain-cpu-µs/msg"},
		{"its drain, compressed", "ColdBacklog/queues=1/old", "drain-cpu-µs/msg"},
		{"drain of 100 interleaved queues, compressed", "ColdBacklog/queues=100/tight", "drain-cpu-µs/msg"},
	}},
	{"benchmarks/load", "300000x", []micro{
		{"allocations per persistent message, whole broker", "WholePath/confirm-1k", "allocs/msg"},
	}},
}

// measureMicro runs the benchmarks of this checkout, and not the given executable.
func measureMicro(ctx context.Context, t *trial) error {
	t.sheet.result.Build = runtime.Version() + ", go test without PGO"
	t.sheet.Table("", "", "benchmark", "result")
	for _, pkg := range microPackages {
		for _, m := range pkg.parts {
			if !t.flags.wanted(m.what) {
				continue
			}
			pattern := "^Benchmark" + strings.ReplaceAll(regexp.QuoteMeta(m.benchmark), "/", "$/^") + "$"
			out, err := t.command(ctx, "go", "test", "./"+pkg.path, "-run", "^$", "-benchtime", pkg.time, "-bench", pattern).Output()
			cell := m.cell(out)
			if err != nil || cell == "" {
				return errors.Join(err, fmt.Errorf("%s has no result in %s:\n%s", m.benchmark, m.unit, out))
			}
			t.sheet.Row(m.what, "`"+pkg.path+"` "+m.benchmark, cell)
		}
	}
	return nil
}

// cell formats the result, which is in Go's benchmark data format. It returns "" if there is none.
func (m micro) cell(data []byte) string {
	for r := benchfmt.NewReader(bytes.NewReader(data), ""); r.Scan(); {
		if result, ok := r.Result().(*benchfmt.Result); ok {
			for _, v := range result.Values {
				switch n := cmp.Or(v.OrigValue, v.Value); {
				case cmp.Or(v.OrigUnit, v.Unit) != m.unit:
				case strings.HasPrefix(m.unit, "ns/"):
					return short(time.Duration(n + 0.5))
				case n < 10:
					return fmt.Sprintf("%.2g %s", n, m.unit)
				default:
					return fmt.Sprintf("%.0f %s", n, m.unit)
				}
			}
		}
	}
	return ""
}

// short formats a duration with three digits.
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
