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
)

// visitLogs calls fn with the log files of all machines.
func (s *sim) visitLogs(fn func(*os.File)) {
	for _, m := range s.machines {
		paths, _ := filepath.Glob(filepath.Join(m.data, "log", "0*")) // the pattern is valid
		for _, path := range paths {
			if file, err := os.Open(path); err == nil { // it may have been compacted
				fn(file)
				file.Close()
			}
		}
	}
}

func (s *sim) cachedBytes() (bytes int64) {
	s.visitLogs(func(file *os.File) {
		info, err := file.Stat()
		s.must(err)
		mapping, err := segment.Map(file, info.Size())
		s.must(err)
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
func (s *sim) coldBytes(event func()) int64 {
	s.visitLogs(func(file *os.File) {
		s.must(platform.Datasync(file))
		s.must(platform.DropCache(file, 0))
	})
	before := s.cachedBytes()
	event()
	return max(s.cachedBytes()-before, 0)
}

func TestRoutineEventsDoNotReadTheRetainedLog(t *testing.T) {
	measure := func(files int, pause time.Duration) map[string]int64 {
		read := make(map[string]int64)
		evenCluster(t, func(s *sim) {
			first := s.leader()
			for range files {
				first.send(noise(24 << 10))
			}
			settle := func() { s.awaitEqual(); pass(pause) } // the scrubbers end their pass
			settle()
			read["fail-over"] = s.coldBytes(func() { first.kill(); s.leader().send("m") })
			s.leader().outrun()
			copies := s.copies()
			read["a return"] = s.coldBytes(func() {
				first.start()
				s.await("a copy", func() bool { return s.copies() > copies })
			})
			settle()
			read["a handover"] = s.coldBytes(func() {
				s.must(s.leader().node.Load().Transfer(s.Context(), first.name))
				s.leader().send("m")
			})
			if strings.Contains(s.logged(), "damaged") {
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
