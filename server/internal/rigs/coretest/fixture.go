package coretest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/wal"
)

// Patience is how long a test waits for what must come.
const Patience = 20 * time.Second

// Fixture is a broker on a folder of its own, with the clients that a test connects to it.
type Fixture struct {
	testing.TB
	Config  broker.Config
	Broker  *broker.Broker
	Clients []*Client
}

// Open starts a broker that writes no checkpoint unless told to.
func Open(t testing.TB) *Fixture { return OpenWith(t, broker.Config{}) }

// OpenWith is like Open, with a configuration. Only benchmarks get real syncs.
func OpenWith(t testing.TB, cfg broker.Config) *Fixture {
	t.Helper()
	if _, benchmark := t.(*testing.B); !benchmark {
		cfg = WithoutSyncs(cfg)
	}
	return OpenAt(t, t.TempDir(), cfg)
}

// OpenAt is OpenWith for a data folder of the caller's choice, with real syncs.
func OpenAt(t testing.TB, data string, cfg broker.Config) *Fixture {
	t.Helper()
	cfg.Data = data
	if cfg.SegmentSize == 0 {
		cfg.SegmentSize = 256 << 10
	}
	if cfg.CheckpointEvery == 0 {
		cfg.CheckpointEvery = time.Hour
	}
	if cfg.Replicate == nil && cfg.Cluster == nil {
		cfg.Replicate = grouptest.Lag()
	}
	f := &Fixture{TB: t, Config: cfg}
	f.Start()
	t.Cleanup(func() { f.Stop() })
	return f
}

// Start opens the broker on its data folder.
func (f *Fixture) Start() {
	f.Helper()
	b, err := broker.Open(f.Config)
	if err != nil {
		f.Fatalf("open %s: %v", f.Config.Data, err)
	}
	f.Broker = b
}

// Stop ends the clients and the broker, and checks what they leave on disk.
func (f *Fixture) Stop() {
	f.Helper()
	if f.Broker == nil {
		return
	}
	for _, c := range f.Clients {
		c.Disconnect()
	}
	f.Clients = nil
	if err := f.Broker.Close(); err != nil {
		f.Errorf("close: %v", err)
	}
	f.Broker = nil
	f.verify()
}

func (f *Fixture) verify() {
	f.Helper()
	report, err := wal.Verify(filepath.Join(f.Config.Data, "log"))
	if err = errors.Join(err, report.Err()); err != nil {
		f.Errorf("log: %v", err)
	}
	store, err := index.Open(index.Config{Dir: filepath.Join(f.Config.Data, "index"), FS: f.Config.IndexFS})
	if err != nil {
		f.Errorf("index: %v", err)
		return
	}
	for _, err := range store.Check() {
		f.Errorf("index: %v", err)
	}
	if err := store.Close(); err != nil {
		f.Errorf("index: %v", err)
	}
}

// Restart is a clean end and a new start.
func (f *Fixture) Restart() {
	f.Helper()
	f.Stop()
	f.Start()
}

// Crash goes on with a copy of the folder, taken while the broker ran: what kill -9 would leave. The old
// broker and its clients are ended afterwards, out of sight.
func (f *Fixture) Crash(harm ...func(folder string)) {
	f.Helper()
	f.FlushJournal()
	copied := f.CopyData()
	f.Stop()
	f.Config.Data = copied
	for _, do := range harm {
		do(copied)
	}
	f.Start()
}

// CopyData returns a consistent copy of the running broker's data folder.
func (f *Fixture) CopyData() string {
	f.Helper()
	tables := func() []string {
		names, _ := filepath.Glob(filepath.Join(f.Config.Data, "index", "*.sst")) // the pattern is valid
		return names
	}
	for {
		to, first, before := filepath.Join(f.TempDir(), "copy"), f.Broker.Log().First(), tables()
		covered := max(f.Broker.Internals().Store.Index.Mark(), f.Broker.Log().TotalsFrom(0).LastCompacted)
		err := os.CopyFS(to, os.DirFS(f.Config.Data))
		// Otherwise the copied index needs what the copied log has recycled or compacted, or its manifest names a table that was not copied.
		if err == nil && f.Broker.Log().First() == first && f.Broker.Log().TotalsFrom(0).LastCompacted <= covered && slices.Equal(tables(), before) {
			return to
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a file was renamed meanwhile
			f.Fatalf("copy of the data folder: %v", err)
		}
	}
}

// LoseIndex deletes the index.
func LoseIndex(folder string) { os.RemoveAll(filepath.Join(folder, "index")) }

// User logs in from this machine.
func (f *Fixture) User(name, password string) *broker.User {
	f.Helper()
	login, err := f.Broker.Login(access.Credentials{Name: name, Password: password}, true)
	if err != nil {
		f.Fatal(err)
	}
	return broker.UserOf(login)
}

// Want reports a difference between two values.
func Want[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		t.Errorf("%s: got %s, want %s", what, g, w)
	}
}

// WantError checks what a client would be told.
func WantError(t testing.TB, err error, cause refusal.Cause, text string) {
	t.Helper()
	var refused *refusal.Error
	if !errors.As(err, &refused) {
		t.Errorf("got error %v, want %d %s", err, cause, text)
		return
	}
	if refused.Cause != cause || refused.Text != text {
		t.Errorf("got %d %q, want %d %q", refused.Cause, refused.Text, cause, text)
	}
}

// Checkpoint writes a checkpoint now.
func (f *Fixture) Checkpoint() {
	f.Helper()
	if err := f.Broker.Internals().Store.Checkpoints.Write(); err != nil {
		f.Fatalf("checkpoint: %v", err)
	}
}

// Succeeds ends the test if any error is not nil.
func (f *Fixture) Succeeds(errs ...error) {
	f.Helper()
	if err := errors.Join(errs...); err != nil {
		f.Fatal(err)
	}
}

// WantIndexSetAside checks that a start has kept one old index, for the given reason.
func (f *Fixture) WantIndexSetAside(reason string) {
	f.Helper()
	if aside, err := filepath.Glob(filepath.Join(f.Config.Data, "index."+reason+"-*")); err != nil || len(aside) != 1 {
		f.Errorf("the %s index is not kept: %v, %v", reason, aside, err)
	}
}

// FailWrites returns a wal.Disk.WriteAt that fails the writes containing text while failing is set.
func FailWrites(failing *atomic.Bool, text string, err error) func(*os.File, []byte, int64) (int, error) {
	return func(file *os.File, p []byte, at int64) (int, error) {
		if failing.Load() && strings.Contains(string(p), text) {
			return 0, err
		}
		return file.WriteAt(p, at)
	}
}

// Lead starts a broker as the leader of a fake cluster. A restart of the fixture is a change of leader.
func Lead(t testing.TB, cfg broker.Config) (*Fixture, *grouptest.Cluster) {
	t.Helper()
	cluster := new(grouptest.Cluster)
	cfg.Cluster = cluster
	return OpenWith(t, cfg), cluster
}

// LogLines are the lines of a log, as long as there is room.
type LogLines chan string

// Write implements [io.Writer]. It drops the line if the channel is full.
func (t LogLines) Write(p []byte) (int, error) {
	select {
	case t <- string(p):
	default:
	}
	return len(p), nil
}
