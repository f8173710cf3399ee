package restorer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// maxSkew limits how far the directory goes past the time. Just after a recovery, a group's revision may name a record that was lost, and
// whose number is assigned again days later.
const maxSkew = 5 * time.Minute

// job restores one group.
type job struct {
	source       *source
	group        *group
	label        string         // begins messages, if there are several groups
	dir          string         // empty in a dry run
	bases        []offsite.Base // those that are old enough, oldest first; at least one
	since, until time.Time
	atLeast      segment.LSN // records up to this one are taken for maxSkew longer
	line         string
	erasers      []string // the other lines whose erasures apply
	skipsDamage  bool

	follower *follower.Follower // nil until the first batch
	done     restoring.Group
	access   *access.State // as restored; nil in a dry run
}

func (j *job) last() segment.LSN { return segment.LSN(j.done.Last) }

// run restores from the newest base that is sound. If none leads to the time, it accepts one that was copied from a damaged log.
func (j *job) run(ctx context.Context) (err error) {
	var lastResort *offsite.Base
	for i, base := range slices.Backward(j.bases) {
		var unusable bool
		if unusable, err = j.runFrom(ctx, base); unusable && lastResort == nil && errors.Is(err, segment.ErrCorrupt) {
			lastResort = &base
		}
		if !unusable || i == 0 {
			break
		}
		j.source.Warn("%sthe base backup of %s is unusable, so an older one is tried: %v", j.label, format(base.Time), err)
	}
	if lastResort != nil && (errors.Is(err, segment.ErrCorrupt) || errors.Is(err, offsite.ErrMissing) || offsite.Unreadable(err)) {
		j.source.Warn("%sno sound base backup leads to that time, so that of %s is used without its damaged records", j.label, format(lastResort.Time))
		j.skipsDamage = true
		_, err = j.runFrom(ctx, *lastResort)
	}
	if err != nil || j.dir == "" {
		return err
	}
	return j.leaveOutErased(ctx)
}

// leaveOutErased tells the restored log of the messages that were erased, before or after its end.
func (j *job) leaveOutErased(ctx context.Context) error {
	erased, err := j.source.catalog.Erased(ctx, j.line, j.erasers, j.group.number)
	erased = erased.Where(func(e segment.Erased) bool { return e.LSN <= j.last() }) // the later numbers will be assigned again
	if erased == nil || err != nil {
		return err
	}
	log, err := wal.OpenReader(filepath.Join(j.dir, "log"))
	if err != nil {
		return err
	}
	stored := (*erasure.Set)(nil).With(log.Stored(erased))
	if err := log.Close(); err != nil {
		return err
	}
	err = broker.EraseRestored(ctx, broker.Config{Data: j.dir, SegmentSize: 1 << 20, Repair: j.skipsDamage}, erased, stored)
	if err = cmp.Or(err, j.tidy()); err != nil {
		return fmt.Errorf("leave out erased messages: %w", err)
	}
	j.done.Erased = stored.Messages()
	return nil
}

// tidy removes the files that only a running broker needs.
func (j *job) tidy() error {
	return cmp.Or(os.Remove(filepath.Join(j.dir, "LOCK")), wal.RemoveSpares(filepath.Join(j.dir, "log")))
}

// runFrom replaces any earlier attempt. It reports whether an error lies in the base.
func (j *job) runFrom(ctx context.Context, base offsite.Base) (unusable bool, err error) {
	j.follower, j.done = nil, restoring.Group{
		Group: j.group.number, Base: uint64(base.Last), Last: uint64(base.Last), Time: base.Time.UTC(), Bytes: base.Bytes(),
	}
	if j.dir == "" {
		return false, j.feed(ctx, func(wal.Entry) error { return nil })
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(j.dir, "log")), os.RemoveAll(filepath.Join(j.dir, "index"))); err != nil {
		return false, err
	}
	if err := j.download(ctx, base); err != nil {
		return offsite.Unreadable(err), err
	}
	err = j.follow(ctx)
	return errors.Is(err, segment.ErrCorrupt) && j.last() == base.Last, err
}

func (j *job) download(ctx context.Context, base offsite.Base) error {
	progress := j.source.Progress(j.label+"base backup", base.Bytes(), "bytes")
	defer progress.Close()
	file := func(ctx context.Context, f offsite.File) (struct{}, error) {
		return struct{}{}, j.group.Download(ctx, offsite.Base{Files: []offsite.File{f}}, j.dir, progress.Add)
	}
	for _, err := range prefetch(ctx, base.Files, file) {
		if err != nil {
			return err
		}
	}
	if base.Mixed {
		return wal.Restamp(ctx, filepath.Join(j.dir, "log"))
	}
	return nil
}

// follow applies the batches after the downloaded base.
func (j *job) follow(ctx context.Context) (err error) {
	defer func() {
		if j.follower != nil {
			err = cmp.Or(err, j.follower.Close(), j.tidy())
		}
	}()
	if err := j.feed(ctx, func(e wal.Entry) error { return j.take(ctx, e) }); err != nil {
		return err
	}
	if err := j.open(wal.Entry{}); err != nil {
		return err
	}
	if err := j.follower.Compact(ctx); err != nil && ctx.Err() == nil {
		j.source.Warn("%sthe restored log keeps more history than the broker did: %v", j.label, err)
	}
	digest, err := j.follower.Digest()
	if err != nil {
		return err
	}
	j.access, j.done.ColdBytes = j.follower.Access().State(), j.follower.ColdBytes()
	j.done.Digest, err = json.Marshal(digest)
	return err
}

// open opens the follower once. The first entry tells the leader's segment size, and whether it was a cluster member.
func (j *job) open(first wal.Entry) (err error) {
	const least, most = 1 << 20, 64 << 20
	if j.follower != nil {
		return nil
	}
	j.follower, err = follower.Open(follower.Config{
		Data: j.dir, SegmentSize: min(max(first.FileSize&^(least-1), least), most), Replicated: first.Batch != nil && offsite.Header(first).Term != 0,
		SkipsDamage: j.skipsDamage, SkipsFilters: true,
	})
	if err == nil && !j.since.After(j.done.Time) { // the base has some of the wanted history
		j.follower.KeepAll()
	}
	if err == nil && j.follower.Applied() != j.last() {
		err = fmt.Errorf("%w: the base backup ends with record %d instead of %d", segment.ErrCorrupt, j.follower.Applied(), j.last())
	}
	return err
}

func (j *job) take(ctx context.Context, e wal.Entry) error {
	if err := j.open(e); err != nil {
		return err
	}
	if offsite.Header(e).Time >= j.since.UnixMilli() {
		j.follower.KeepAll()
	}
	return j.follower.TakeWithCompaction(ctx, e)
}

// feed passes the wanted batches after the base to take, and counts them in j.done.
func (j *job) feed(ctx context.Context, take func(wal.Entry) error) error {
	chunks, err := j.group.Chunks(ctx)
	if err != nil {
		return err
	}
	after, _ := slices.BinarySearch(chunks, j.last()+2) // the chunk before this one may have the next record
	end := min(j.until.Unix(), j.group.spans[len(j.group.spans)-1].To.Unix())
	progress := j.source.Progress(j.label+"log", max(1, end-j.done.Time.Unix()), "seconds")
	defer progress.Close()
	for chunk, err := range prefetch(ctx, chunks[max(0, after-1):], j.group.Chunk) {
		if offsite.Unreadable(err) {
			return j.cutShort(err)
		}
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
		before := j.done.Time
		for e := range chunk.Entries() {
			h := offsite.Header(e)
			switch {
			case h.Last() <= j.last():
				continue
			case h.First > j.last()+1:
				return j.missing(h.First - 1)
			case h.Time > j.until.UnixMilli() && (h.First > j.atLeast || h.Time > j.until.Add(maxSkew).UnixMilli()):
				return nil
			}
			if err := take(e); err != nil {
				return err
			}
			j.done.Last, j.done.Time = uint64(h.Last()), time.UnixMilli(h.Time).UTC()
			j.done.Bytes += int64(h.Length)
		}
		progress.Add(j.done.Time.Unix() - before.Unix())
	}
	if newest := j.group.bases[len(j.group.bases)-1].Last; newest > j.last() {
		return j.missing(newest)
	}
	j.done.EndsEarly = j.until.Before(endOfTime) && j.done.Time.Before(j.until)
	return nil
}

func (j *job) missing(last segment.LSN) error {
	return j.cutShort(fmt.Errorf("records %d to %d are %w", j.last()+1, last, offsite.ErrMissing))
}

// cutShort returns the error for a log that cannot be read further, or nil if it has reached the time.
func (j *job) cutShort(cause error) error {
	if !j.done.Time.Before(j.until) {
		return nil
	}
	return fmt.Errorf("%w; the last time that can be reached is --until %s", cause, format(j.done.Time))
}
