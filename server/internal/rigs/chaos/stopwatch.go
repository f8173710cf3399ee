//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const (
	sampleInterval = 250 * time.Millisecond
	// starvedShare is the share of a sample for which tasks must have waited for one resource, so that the machine counts as starved.
	starvedShare = 0.8
)

// stopwatch measures the time in which the machine is not starved. A limit on that time judges the cluster, and not the programs that run
// beside it. Any goroutine may read it.
type stopwatch struct{ counted atomic.Int64 }

func (s *stopwatch) elapsed() time.Duration { return time.Duration(s.counted.Load()) }

// run samples the machine until ctx ends.
func (s *stopwatch) run(ctx context.Context) {
	for before := readPressure(); sleep(ctx, sampleInterval); {
		after := readPressure()
		s.count(before, after)
		before = after
	}
}

// count adds the time between two samples, unless the machine was starved.
func (s *stopwatch) count(before, after pressure) {
	span := after.at.Sub(before.at)
	starved := span > sampleInterval*5/4 // this process woke late, which also shows a pause of the whole machine
	for i := range after.stalled {
		starved = starved || float64(after.stalled[i]-before.stalled[i]) > starvedShare*float64(span)
	}
	if !starved {
		s.counted.Add(int64(span))
	}
}

// pressure is a sample of Linux's pressure stall information.
type pressure struct {
	at      time.Time
	stalled [3]time.Duration // how long some task has waited for a CPU, a disk and memory; 0 if the kernel does not say
}

func readPressure() pressure {
	p := pressure{at: time.Now()}
	for i, resource := range []string{"cpu", "io", "memory"} {
		text, _ := os.ReadFile("/proc/pressure/" + resource)
		_, total, _ := strings.Cut(string(text), "total=")
		var microseconds int64
		_, _ = fmt.Sscan(total, &microseconds)
		p.stalled[i] = time.Duration(microseconds) * time.Microsecond
	}
	return p
}
