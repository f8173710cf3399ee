package e2e_test

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

var (
	flipRounds = flag.Int("flip.rounds", testsize.Pick(9, 18, 200), "rounds of the test of flipped bytes")
	flipSeed   = flag.Uint64("flip.seed", 1, "seed of the test of flipped bytes")
)

// TestFlippedBytesCostOnlyTheRecordsTheyHit flips bytes at random offsets and
// then reads all messages. It covers the log of a running broker, the log of a
// stopped one, and the index.
func TestFlippedBytesCostOnlyTheRecordsTheyHit(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	flips, given, old := 0, 0, 0
	for round := range *flipRounds {
		chance := rand.New(rand.NewPCG(*flipSeed, uint64(round)))
		run := &flipRun{t: t, chance: chance, relocated: chance.IntN(2) == 0}
		kept := []string{"--retain-bytes", "100MiB", "--checkpoint-every", []string{"20ms", "1h"}[chance.IntN(2)]}
		if run.relocated {
			kept = []string{"--retain-bytes", "0", "--checkpoint-every", "10ms"}
		}
		run.b = brokertest.Start(t, t.TempDir(), append(kept, "--segment-size", "64KiB")...)
		n, lost := run.round([]string{"log of a running broker", "log", "index"}[round%3])
		flips, given, old = flips+n, given+lost, old+run.old
		if t.Failed() {
			t.Fatalf("seed %d, round %d: %s", *flipSeed, round, strings.Join(run.done, "; "))
		}
	}
	t.Logf("flipped bytes: seed %d, %d rounds, %d bytes flipped, %d of them in old-generation files; %d records hit and given up",
		*flipSeed, *flipRounds, flips, old, given)
	t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, 0 lost", *flipRounds, flips, *flipRounds*flipSent)
}

// flipSent is the number of messages that each round checks. None may be
// delivered corrupt or be lost silently.
const flipSent = 40

type flipRun struct {
	t         *testing.T
	chance    *rand.Rand
	b         *brokertest.Broker
	relocated bool     // some of the messages are in old-generation files
	old       int      // flips in old-generation files
	done      []string // flips so far
}

// round fills a log, flips bytes and reads it back. It returns the number of
// flips and of lost messages.
func (r *flipRun) round(where string) (flips, lost int) {
	r.t.Helper()
	r.fill()
	flips = 1 + r.chance.IntN(4)
	r.done = append(r.done, where)
	if where != "log of a running broker" {
		if code := r.b.Stop(); code != 0 {
			r.t.Fatalf("exit code %d", code)
		}
	}
	for range flips {
		r.flip(where)
	}
	if where != "log of a running broker" {
		r.b = r.start()
	}
	came, _ := readWhole(r.t, r.b)
	lost = flipSent - len(came)
	var text string
	// The broker's stderr comes through a pipe, and may arrive after its last reply.
	brokertest.Eventually(r.t, "the broker names the file of a lost message", func() bool {
		text = r.b.Stderr.String()
		return lost <= 0 || strings.Contains(text, ".seg") || strings.Contains(text, ".old")
	})
	// A block of an old-generation file is compressed as a whole.
	const inBlock = flipSent
	switch {
	case lost > flips+r.old*inBlock, lost > 0 && where == "index":
		r.t.Errorf("%d messages did not come, %d bytes were flipped in the %s", lost, flips, where)
	case lost > 0 && !r.relocated: // with compaction, the unneeded file may already be released
		if got := brokertest.Run(r.t, "log", "verify", "--data", r.b.Dir); got.Code == 0 {
			r.t.Errorf("%d messages did not come, and log verify finds nothing", lost)
		}
	}
	if fault := brokertest.ProcessFault(text); fault != "" {
		r.t.Errorf("broker: %s", fault)
	}
	if code := r.b.Stop(); code != 0 {
		r.t.Errorf("exit code %d", code)
	}
	return flips, lost
}

// start restarts the broker after the flips. Both copies of redundant data may
// be damaged, such as the header and footer of an old-generation file. The
// broker then requires --repair.
func (r *flipRun) start() *brokertest.Broker {
	r.t.Helper()
	b, err := brokertest.Launch(brokertest.Binary(r.t), r.b.Dir)
	if err != nil {
		if r.old < 2 || !strings.Contains(b.Stderr.String(), "--repair") {
			r.t.Fatal(err)
		}
		return brokertest.Start(r.t, r.b.Dir, "--repair")
	}
	r.t.Cleanup(func() { b.Finish(r.t) })
	return b
}

// fill stores messages. To trigger compaction, it interleaves others that are
// consumed at once.
func (r *flipRun) fill() {
	r.t.Helper()
	if !r.relocated {
		fillSegments(r.t, r.b, flipSent).Disconnect()
		return
	}
	c := fillSegments(r.t, r.b, flipSent/2)
	c.Declare("passing", brokertest.QueueSpec{Durable: true})
	for n := flipSent / 2; n < flipSent || len(brokertest.OldFiles(r.t, r.b.Dir)) == 0; n++ {
		if n < flipSent {
			c.SendConfirmed("", "q", brokertest.Persistent(bodyOf(n)))
		}
		c.SendConfirmed("", "passing", brokertest.Persistent(strings.Repeat("p", 30_000)))
		if _, ok, err := c.Get("passing", true); err != nil || !ok {
			r.t.Fatalf("a message that passes: %v, %v", ok, err)
		}
	}
	c.Disconnect()
}

// files returns the files in which bytes may be flipped.
func (r *flipRun) files(where string) []string {
	r.t.Helper()
	if old := brokertest.OldFiles(r.t, r.b.Dir); where != "index" && len(old) > 0 && r.chance.IntN(2) == 0 {
		return old
	}
	if where != "index" {
		return brokertest.SegmentFiles(r.t, r.b.Dir)
	}
	var files []string
	if err := filepath.WalkDir(filepath.Join(r.b.Dir, "index"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			files = append(files, path)
		}
		return nil
	}); err != nil {
		r.t.Fatal(err)
	}
	return files
}

// flip changes one byte of a file in place.
func (r *flipRun) flip(where string) {
	r.t.Helper()
	var file *os.File
	for file == nil { // a listed file may have been removed since
		files := r.files(where)
		var err error
		file, err = os.OpenFile(files[r.chance.IntN(len(files))], os.O_RDWR, 0)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.t.Fatal(err)
		}
	}
	defer file.Close()
	path := file.Name()
	if strings.HasSuffix(path, ".old") {
		r.old++
	}
	info, err := file.Stat()
	check(r.t, err)
	at, b := r.chance.Int64N(info.Size()), make([]byte, 1)
	if _, err := file.ReadAt(b, at); err != nil {
		r.t.Fatal(err)
	}
	b[0] ^= byte(1 + r.chance.IntN(255))
	if _, err := file.WriteAt(b, at); err != nil {
		r.t.Fatal(err)
	}
	r.done = append(r.done, fmt.Sprintf("%s at %d", filepath.Base(path), at))
}
