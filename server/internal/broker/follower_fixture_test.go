package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/feedtest"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// replica is a follower of a fixture's broker. It takes batches when the test says so, while its checkpoints and compactions run freely.
type replica struct {
	*follower.Follower
	leader *coretest.Fixture
	cfg    follower.Config
	feed   *feedtest.Feed
	dead   atomic.Bool // writes are torn and fail
	full   atomic.Bool // writes find no room
}

// follow starts a follower in an empty folder.
func follow(f *coretest.Fixture) *replica { return followIn(f, f.TempDir()) }

func followIn(f *coretest.Fixture, folder string) *replica {
	f.Helper()
	quick := coretest.WithoutSyncs(broker.Config{})
	r := &replica{leader: f, cfg: follower.Config{
		Data: folder, SegmentSize: f.Config.SegmentSize, CheckpointEvery: 5 * time.Millisecond,
		Disk: quick.Disk, IndexFS: quick.IndexFS,
	}}
	r.cfg.Disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
		if r.full.Load() {
			return 0, unix.ENOSPC
		}
		if r.dead.Load() {
			n, _ := file.WriteAt(p[:min(len(p), 80)], at)
			return n, unix.EIO
		}
		return file.WriteAt(p, at)
	}
	r.start()
	f.Cleanup(r.stop)
	return r
}

func (r *replica) start() {
	r.leader.Helper()
	var err error
	r.Follower, err = follower.Open(r.cfg)
	r.leader.Succeeds(err)
	r.connect()
}

// connect reads from the leader's present folder.
func (r *replica) connect() {
	r.leader.Helper()
	if r.feed != nil {
		r.leader.Succeeds(r.feed.Close())
	}
	var err error
	r.feed, err = feedtest.New(r.Follower, r.leader.Config.Data)
	r.leader.Succeeds(err)
}

func (r *replica) stop() {
	r.leader.Helper()
	if r.Follower == nil {
		return
	}
	r.leader.Succeeds(r.Close())
	if r.feed != nil {
		r.leader.Succeeds(r.feed.Close())
	}
	r.Follower = nil
	report, err := wal.Verify(filepath.Join(r.cfg.Data, "log"))
	r.leader.Succeeds(errors.Join(err, report.Err()))
}

// crash ends the follower in the middle of a write, without a checkpoint or a footer. The leader must have a batch that it lacks.
func (r *replica) crash() {
	r.leader.Helper()
	r.dead.Store(true)
	if err := r.feed.CatchUp(); !errors.Is(err, wal.ErrStopped) {
		r.leader.Fatalf("a failed write: %v", err)
	}
	_ = r.Close() // reports the failure again
	r.Follower = nil
	r.dead.Store(false)
}

func (r *replica) catchUp() {
	r.leader.Helper()
	r.leader.Succeeds(r.feed.CatchUp())
}

// differences waits for a quiet moment of the leader, and compares the digests.
func (r *replica) differences() (err error) {
	r.leader.Helper()
	r.leader.Eventually("a digest", func() bool {
		err = r.feed.Compare(r.leader.Broker.Digest)
		return !errors.Is(err, broker.ErrBusy)
	})
	return err
}

func (r *replica) compare() {
	r.leader.Helper()
	r.leader.Succeeds(r.differences())
}

// promote stops the follower and opens its folder with a broker.
func (r *replica) promote(clock broker.Clock) *coretest.Fixture {
	r.leader.Helper()
	r.stop()
	cfg := r.leader.Config
	cfg.Clock = clock
	return coretest.OpenAt(r.leader.TB, r.cfg.Data, cfg)
}
