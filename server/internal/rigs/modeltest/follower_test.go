package modeltest

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/feedtest"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// replica is a follower in the test's process, fed from the log of the running broker after each step.
type replica struct {
	dir      string
	follower *follower.Follower
	feed     *feedtest.Feed
}

// follow opens a follower on a folder that is empty, is a backup of the broker's, or was a follower's.
func (r *run) follow(dir string) {
	f, err := follower.Open(follower.Config{
		Data: dir, SegmentSize: segmentBytes, CheckpointEvery: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	r.must(err)
	feed, err := feedtest.New(f, r.dir)
	if err != nil {
		r.must(errors.Join(err, f.Close()))
	}
	r.replica = &replica{dir: dir, follower: f, feed: feed}
}

// unfollow closes the follower, if there is one.
func (r *run) unfollow() error {
	rep := r.replica
	if rep == nil {
		return nil
	}
	r.replica = nil
	return errors.Join(rep.feed.Close(), rep.follower.Close())
}

// feedFollower must be called before the broker has written a whole history, because the broker does not wait for a follower.
func (r *run) feedFollower() {
	if r.replica != nil {
		r.must(r.replica.feed.CatchUp())
	}
}

func (r *run) compareDigests() {
	if r.replica == nil {
		return
	}
	r.must(r.replica.feed.Compare(func() (d state.Digest, _ error) {
		r.eventually(func() string { return r.request("GET", "digest", nil, &d) })
		r.awaitFlush() // the follower is fed from the files
		return d, nil
	}))
}

func startFollower(r *run) {
	r.skipUnless(r.replica == nil)
	r.plan("start a follower from a backup")
	backup, dir := r.newFolder(), r.newFolder()
	r.command("backup", backup, "--data", r.dir)
	r.command("restore", backup, "--data", dir)
	r.must(os.Remove(filepath.Join(dir, groupdir.PauseBridges))) // it catches up, so it has not gone back in time
	r.follow(dir)
	r.compareDigests()
}

func checkFollower(r *run) {
	r.skipUnless(r.replica != nil)
	r.plan("compare digests")
	r.compareDigests()
}

func restartFollower(r *run) {
	r.skipUnless(r.replica != nil)
	r.plan("restart the follower")
	dir := r.replica.dir
	r.must(r.unfollow())
	r.follow(dir)
	r.compareDigests()
}

// failOver ends the broker, and continues with a new one on the follower's folder.
func failOver(r *run) {
	r.skipUnless(r.replica != nil)
	r.end(true, "start on the follower's folder")
	r.feedFollower()
	r.dir = r.replica.dir
	r.must(r.unfollow())
	r.verify()
	r.resume(r.dir)
}
