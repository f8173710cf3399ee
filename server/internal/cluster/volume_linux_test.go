//go:build !portable

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// visitLogs calls fn with the log files of all machines.
func visitLogs(s *simtest.Sim, fn func(*os.File)) {
	for _, m := range s.Machines {
		paths, _ := filepath.Glob(filepath.Join(m.Data, "log", "0*")) // the pattern is valid
		for _, path := range paths {
			if file, err := os.Open(path); err == nil { // it may have been compacted
				fn(file)
				file.Close()
			}
		}
	}
}

func cachedBytes(s *simtest.Sim) (bytes int64) {
	visitLogs(s, func(file *os.File) {
		info, err := file.Stat()
		s.Must(err)
		mapping, err := segment.Map(file, info.Size())
		s.Must(err)
		defer mapping.Close()
		for at, page := int64(0), int64(os.Getpagesize()); at < info.Size(); at += page {
			if mapping.Cached(at, at+1) {
				bytes += page
			}
		}
	})
	return bytes
}

// coldBytes returns how much of the logs an event brings into an emptied page cache.
func coldBytes(s *simtest.Sim, event func()) int64 {
	visitLogs(s, func(file *os.File) {
		s.Must(platform.Datasync(file))
		s.Must(platform.DropCache(file, 0))
	})
	before := cachedBytes(s)
	event()
	return max(cachedBytes(s)-before, 0)
}

func TestRoutineEventsDoNotReadTheRetainedLog(t *testing.T) {
	measure := func(files int, pause time.Duration) map[string]int64 {
		read := make(map[string]int64)
		evenCluster(t, func(s *simtest.Sim) {
			for _, m := range s.Machines {
				m.SkipsReplays.Store(true)
			}
			first := s.Leader()
			for range files {
				first.Send(noise(24 << 10))
			}
			settle := func() { s.AwaitEqual(); simtest.Pass(pause) } // the scrubbers end their pass
			settle()
			read["fail-over"] = coldBytes(s, func() { first.Kill(); s.Leader().Send("m") })
			outrun(s.Leader())
			copies := countCopies(s)
			read["a return"] = coldBytes(s, func() {
				first.Start()
				s.Await("a copy", func() bool { return countCopies(s) > copies })
			})
			settle()
			read["a handover"] = coldBytes(s, func() {
				s.Must(s.Leader().Node().Transfer(s.Context(), first.Name))
				s.Leader().Send("m")
			})
			if strings.Contains(s.Logged(), "damaged") {
				t.Error("a node has found damage")
			}
		})
		return read
	}
	const newest = 3 * 32 << 10 // how much of the newest files is cached depends on timing
	// The scrubbers and compactors read on timers, and the page cache does not tell who has read. The pauses avoid the scrubbers' period of
	// 30 seconds, and differ so that no timer falls into the same event twice.
	small, large, shifted := measure(10, 20*time.Second), measure(100, 20*time.Second), measure(100, 25*time.Second)
	for event := range small {
		t.Logf("%s: %d bytes, then %d and %d", event, small[event], large[event], shifted[event])
		if least := min(large[event], shifted[event]); least > 2*max(small[event], newest) {
			t.Errorf("%s reads %d bytes, and %d with ten times the data", event, small[event], least)
		}
	}
}
