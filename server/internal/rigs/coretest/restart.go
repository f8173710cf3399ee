package coretest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// InEveryEnd runs a test once for each way to end the broker and start it again.
func InEveryEnd(t *testing.T, test func(t *testing.T, end func(*Fixture))) {
	t.Parallel()
	for _, e := range Ends {
		t.Run(e.Name, func(t *testing.T) {
			t.Parallel()
			test(t, e.End)
		})
	}
}

// Ends are the ways in which a broker can end and be there again.
var Ends = []struct {
	Name string
	End  func(*Fixture)
}{
	{"restart", (*Fixture).Restart},
	{"crash", func(f *Fixture) { f.Crash() }},
	{"checkpoint and crash", func(f *Fixture) {
		f.Checkpoint()
		f.Crash()
	}},
	{"restart and crash", func(f *Fixture) {
		f.Restart()
		f.Crash()
	}},
	{"crash without an index and restart", func(f *Fixture) {
		f.Crash(LoseIndex)
		f.Restart()
	}},
	{"index damaged", func(f *Fixture) {
		f.Checkpoint()
		f.Crash(f.DamageIndex)
	}},
}

// DamageIndex overwrites the inside of every table of the index.
func (f *Fixture) DamageIndex(folder string) {
	f.Helper()
	harmed := 0
	for _, pattern := range []string{"*.sst", "*.log", "MANIFEST-*"} {
		files, err := filepath.Glob(filepath.Join(folder, "index", pattern))
		if err != nil {
			f.Fatal(err)
		}
		for _, file := range files {
			data, err := os.ReadFile(file)
			if err != nil {
				f.Fatal(err)
			}
			if len(data) == 0 {
				continue
			}
			for i := range len(data) / 2 {
				data[len(data)/4+i] ^= 0x55
			}
			if err := os.WriteFile(file, data, 0o640); err != nil {
				f.Fatal(err)
			}
			harmed++
		}
	}
	if harmed == 0 {
		f.Fatal("the index has no file to damage")
	}
}

// AfterEach runs a scenario once for each way to end: prepare works on a broker, which then ends and
// comes back, and check looks at what is left.
func AfterEach(t *testing.T, prepare func(*Fixture, *Client), check func(*Fixture, *Client)) {
	InEveryEnd(t, func(t *testing.T, end func(*Fixture)) {
		f := Open(t)
		prepare(f, f.Client())
		end(f)
		check(f, f.Client())
	})
}

// Recycle sends and consumes until the log's beginning has moved beyond the record.
func (f *Fixture) Recycle(c *Client, queueName string, beyond segment.LSN) {
	f.Helper()
	body := strings.Repeat("x", 1000)
	for round := 0; f.Broker.Log().First() <= beyond; round++ {
		if round == 100 {
			f.Fatalf("the log begins at %d after %d rounds", f.Broker.Log().First(), round)
		}
		for range 100 {
			c.Stage(c.Ch, "", queueName, Persistent, body)
		}
		c.MustFlush()
		c.Received(100)
		f.FlushJournal()
		f.Checkpoint()
	}
}
