package feedtest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster/follower"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// ErrDigestsDiffer is matched by the error of [Feed.Compare] if leader and follower have derived different states from the same records.
var ErrDigestsDiffer = errors.New("the digests of leader and follower differ")

// Feed gives a follower the batches of a data folder on this machine. A broker may run there, stop or restart meanwhile. The feed changes
// nothing in that folder. It is safe for concurrent use, and must be the follower's only source.
//
// It passes on batches that the leader has not synced yet. If the leader loses those, the follower has diverged.
type Feed struct {
	follower *follower.Follower
	reader   *wal.Reader

	mu struct {
		sync.Mutex
		entries *wal.Entries // nil if it must start again at the follower's next record
	}
}

// New opens the log in the leader's data folder. The error matches wal.ErrDiverged if the follower has records that the leader lacks.
func New(f *follower.Follower, leaderData string) (*Feed, error) {
	reader, err := wal.OpenReader(filepath.Join(leaderData, "log"))
	if err != nil {
		return nil, err
	}
	if err := reader.Continues(f.Log()); err != nil {
		return nil, errors.Join(err, reader.Close())
	}
	return &Feed{follower: f, reader: reader}, nil
}

// CatchUp gives the follower all that the leader's log has now. After wal.ErrFull it may be called again.
func (f *Feed) CatchUp() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.feedLocked(^segment.LSN(0))
}

// Run calls CatchUp with a pause in between, until ctx ends or the follower cannot go on. It returns nil in the first case.
func (f *Feed) Run(ctx context.Context, pause time.Duration) error {
	for {
		if err := f.CatchUp(); err != nil && !errors.Is(err, wal.ErrFull) {
			return err
		}
		if !chans.Sleep(ctx, pause) {
			return nil
		}
	}
}

// Compare gets the leader's digest, brings the follower to exactly that record, and compares. Run and CatchUp wait meanwhile, so that the
// follower does not pass the record.
func (f *Feed) Compare(leaderDigest func() (state.Digest, error)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.feedLocked(^segment.LSN(0)); err != nil { // the leader may retire files while it is asked
		return err
	}
	leader, err := leaderDigest()
	if err != nil {
		return fmt.Errorf("the leader's digest: %w", err)
	}
	if err := f.feedLocked(leader.LSN); err != nil {
		return err
	}
	own, err := f.follower.Digest()
	if err != nil {
		return err
	}
	if found := leader.Differences(&own); found != nil {
		return fmt.Errorf("%w at record %d:\n%s", ErrDigestsDiffer, leader.LSN, strings.Join(found, "\n"))
	}
	return nil
}

// feedLocked passes on batches up to record last, or to the end of the leader's log.
func (f *Feed) feedLocked(last segment.LSN) error {
	if err := f.reader.Refresh(); err != nil {
		return err
	}
	if f.mu.entries == nil {
		f.mu.entries = f.reader.Entries(f.follower.Applied() + 1)
	}
	for f.follower.Applied() < min(last, f.reader.Last()) {
		entry, err := f.mu.entries.Next()
		if err == nil {
			err = f.follower.Take(entry)
		}
		if err != nil {
			f.mu.entries = nil
			return fmt.Errorf("follow from record %d: %w", f.follower.Applied()+1, err)
		}
	}
	return nil
}

// Close releases the leader's files. It leaves the follower open.
func (f *Feed) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reader.Close()
}
