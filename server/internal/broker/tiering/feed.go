package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

const (
	// These limit how far a reader downloads ahead. With 100 ms for each request, small fragments need many at once.
	aheadBytes     = 24 << 20
	aheadFragments = 32
	// turn is how long a reader keeps a fragment while others wait for the pool.
	turn = 2 * time.Second
)

// Feed gets the fragments for one consumer. It has the methods Want and Stop of [queue.ColdSource]. Guarded by the state lock.
type Feed struct {
	tier     *Tier
	host     *state.Host
	queue    *queue.Queue
	consumer *queue.Consumer

	wants  chan queue.ColdPlace // capacity 1; nil while the feed has no goroutine
	cancel context.CancelFunc
	reader *reader
}

// NewFeed returns a feed, which costs nothing until the consumer is in the cold part.
func (t *Tier) NewFeed(h *state.Host, q *queue.Queue, c *queue.Consumer) Feed {
	return Feed{tier: t, host: h, queue: q, consumer: c}
}

// Want implements [queue.ColdSource].
func (f *Feed) Want(place queue.ColdPlace) {
	if f.wants == nil {
		ctx, cancel := context.WithCancel(f.tier.ctx)
		f.wants, f.cancel = make(chan queue.ColdPlace, 1), cancel
		r := &reader{Feed: *f, finder: cold.Finder{Store: f.tier.cfg.Pool}}
		r.problem = Problem{Kind: Reading, VHost: f.host.Name, Queue: f.queue.Name, Consumer: f.consumer.StreamName()}
		f.reader = r
		f.tier.start(func() { r.run(ctx) })
	}
	select {
	case <-f.wants:
	default:
	}
	f.wants <- place // no other goroutine sends
}

// Stop implements [queue.ColdSource].
func (f *Feed) Stop() {
	if f.wants != nil {
		f.cancel()
		f.wants, f.cancel, f.reader = nil, nil, nil
	}
}

// IsPaused reports whether the consumer is among the [Tier.Problems].
func (f *Feed) IsPaused() bool { return f.reader != nil && f.tier.problems.has(f.reader) }

// reader is the goroutine of a feed.
type reader struct {
	Feed
	problem Problem
	finder  cold.Finder
	held    []*download
	current *download // the last one supplied
	slow    bool      // the consumer has needed more than a turn for it
}

// download is a fragment with its share of the pool.
type download struct {
	cold.Object
	drop     context.CancelFunc
	done     chan struct{}
	fragment *cold.Fragment
	err      error
}

func (r *reader) run(ctx context.Context) {
	defer r.tier.problems.forget(r)
	for place, ok := r.await(ctx); ok; place, ok = r.await(ctx) {
		for pause := time.Duration(0); ; pause = min(max(2*pause, firstPause), longestPause) {
			err := r.supply(ctx, place)
			if ctx.Err() != nil {
				return
			}
			if err == nil || pause > 0 { // the first failure may only be a fragment that has been rewritten
				r.report(err)
			}
			if err == nil {
				break
			}
			r.dropAll()
			r.finder.Forget()
			if !chans.Sleep(ctx, pause) {
				return
			}
			select {
			case place = <-r.wants:
			default:
			}
		}
	}
}

func (r *reader) report(err error) {
	t := r.tier
	if r.job().end(err) && t.problems.isOnly(Reading) {
		t.cfg.Logger.Warn("a consumer waits, because old messages of its stream cannot be read from the target; this will be retried",
			"queue", r.problem.Queue, "vhost", r.problem.VHost, "consumer", r.problem.Consumer, "error", err)
	}
}

// job notes that the reader is waiting for the bucket from now on.
func (r *reader) job() *job { return r.tier.problems.begin(r, r.problem, r.host, r.queue) }

// await returns the next place that the consumer wants. Meanwhile it gives up the fragments if the consumer's turn is over.
func (r *reader) await(ctx context.Context) (place queue.ColdPlace, ok bool) {
	var turnOver <-chan time.Time
	var wanted <-chan struct{}
	if r.slow = false; len(r.held) > 0 {
		turnOver = time.After(turn)
	}
	for {
		select {
		case place = <-r.wants:
			return place, true
		case <-ctx.Done():
			return place, false
		case <-turnOver:
			r.slow, wanted = true, r.tier.cfg.Pool.reads.whenWanted()
		case <-wanted:
			if reads := r.tier.cfg.Pool.reads; !reads.hasWaiters() { // a faster reader wants to read ahead
				r.dropIf(func(d *download) bool { return d != r.current })
				wanted = reads.whenWanted()
				continue
			}
			r.host.LockQueues()
			if ctx.Err() == nil {
				r.consumer.TakeBackCold()
			}
			r.host.UnlockQuiet()
			r.dropAll()
			wanted = nil
		}
	}
}

// supply gives the consumer the fragment at a place.
func (r *reader) supply(ctx context.Context, place queue.ColdPlace) (err error) {
	var f *cold.Fragment
	logged, offset := r.queue.AsStream().State(), place.Offset
	if logged.IsCold(offset) && offset >= logged.Oldest() { // otherwise retention has moved the consumer on
		if f, offset, err = r.fetch(ctx, logged, place); err != nil {
			return err
		}
	}
	r.host.LockQueues()
	defer r.host.UnlockAndDispatch()
	if ctx.Err() == nil {
		r.consumer.SupplyCold(place, f, offset)
	}
	return nil
}

// fetch returns the fragment at a place, and the offset at which the consumer continues.
func (r *reader) fetch(ctx context.Context, logged *queue.StreamState, place queue.ColdPlace) (_ *cold.Fragment, offset uint64, err error) {
	pool := r.tier.cfg.Pool
	if pool == nil {
		return nil, 0, errNoTarget
	}
	job := r.job()
	o, err := r.locate(ctx, logged.Cold, place)
	if err != nil {
		return nil, 0, err
	}
	r.dropIf(func(d *download) bool { return d.End.Offset < o.From }) // the previous one stays, because a chunk may be taken back
	d := r.find(o)
	if d == nil {
		r.dropAll()
		job.pause()
		release, err := pool.reads.acquire(ctx, memoryOf(o))
		if err != nil {
			return nil, 0, err
		}
		r.job()
		d = r.start(ctx, o, release)
	}
	if r.current = d; !r.slow {
		r.readAhead(ctx, logged, o)
	}
	if !chans.Await(ctx, d.done) {
		return nil, 0, ctx.Err()
	}
	if errors.Is(d.err, cold.ErrDamaged) {
		r.tier.noteDamage(r.host, r.queue, o)
	}
	if d.err != nil {
		// Operators skip the named offsets, so those that the disks or a later run have are left out.
		end := min(o.End.Offset, logged.Cold.RunAt(o.From).End.Offset, logged.First)
		return nil, 0, fmt.Errorf("offsets %d to %d: %w", max(o.From, logged.Oldest()), end-1, d.err)
	}
	return d.fragment, offsetIn(d.fragment, place), nil
}

// locate looks among the downloads first. The finder has only one listing, and may have moved on to that for the fragments ahead.
func (r *reader) locate(ctx context.Context, part *cold.Part, place queue.ColdPlace) (cold.Object, error) {
	if run := part.RunAt(place.Offset); run != nil && place.Since == 0 {
		offset := max(place.Offset, run.From.Offset)
		for _, d := range r.held {
			if d.Folder == run.Folder && d.From <= offset && offset < d.End.Offset {
				return d.Object, nil
			}
		}
	}
	return locate(ctx, &r.finder, part, place)
}

// locate returns the fragment at a place. If all cold messages are older than that, it is the last one that has any.
func locate(ctx context.Context, finder *cold.Finder, part *cold.Part, place queue.ColdPlace) (cold.Object, error) {
	offset := place.Offset
	if place.Since != 0 {
		found, err := finder.Seek(ctx, part, func(p cold.Point) bool { return p.Time < place.Since })
		if err != nil {
			return cold.Object{}, err
		}
		offset = max(offset, min(found, part.Local.Offset-1, part.Last().End.Offset-1))
	}
	return finder.At(ctx, part, offset)
}

// offsetIn returns the offset of a place in its fragment.
func offsetIn(f *cold.Fragment, place queue.ColdPlace) uint64 {
	if place.Since != 0 {
		return max(place.Offset, f.Since(place.Since).Offset)
	}
	return max(place.Offset, f.From)
}

// memoryOf returns about how much memory a fragment takes. It may have as many entries as messages.
func memoryOf(o cold.Object) int64 {
	const entryBytes = 40
	return o.Size + int64(min(o.End.Offset-o.From, uint64(o.End.Record-o.After), cold.FragmentRecords))*entryBytes
}

// readAhead starts the downloads after a fragment, as far as the pool has room. Errors wait until the consumer gets there.
func (r *reader) readAhead(ctx context.Context, logged *queue.StreamState, o cold.Object) {
	for n, bytes := 0, int64(0); n < aheadFragments && bytes < aheadBytes && logged.IsCold(o.End.Offset); n++ {
		var err error
		if o, err = r.locate(ctx, logged.Cold, queue.ColdPlace{Offset: o.End.Offset}); err != nil {
			return
		}
		if bytes += o.Size; r.find(o) == nil {
			release := r.tier.cfg.Pool.reads.acquireSpare(memoryOf(o))
			if release == nil {
				return
			}
			r.start(ctx, o, release)
			select {
			case <-r.current.done: // the consumer must not wait for the listings of many short runs
				return
			default:
			}
		}
	}
}

func (r *reader) find(o cold.Object) *download {
	if i := slices.IndexFunc(r.held, func(d *download) bool { return d.Object == o }); i >= 0 {
		return r.held[i]
	}
	return nil
}

// start begins a download. release is called when it is dropped, or the feed stops.
func (r *reader) start(ctx context.Context, o cold.Object, release func()) *download {
	d := &download{Object: o, done: make(chan struct{})}
	ctx, d.drop = context.WithCancel(ctx)
	context.AfterFunc(ctx, release)
	r.held = append(r.held, d)
	r.tier.start(func() {
		defer close(d.done)
		d.fragment, d.err = r.tier.cfg.Pool.Get(ctx, o)
	})
	return d
}

func (r *reader) dropAll() {
	r.dropIf(func(*download) bool { return true })
	r.current = nil
}

func (r *reader) dropIf(unneeded func(*download) bool) {
	r.held = slices.DeleteFunc(r.held, func(d *download) bool {
		if !unneeded(d) {
			return false
		}
		d.drop()
		return true
	})
}

// OffsetAt returns the offset of a stream's first cold message from a time on, or else that of its first local one. It waits for the bucket.
func (t *Tier) OffsetAt(ctx context.Context, q *queue.Queue, since int64) (uint64, error) {
	logged, pool := q.AsStream().State(), t.cfg.Pool
	place := queue.ColdPlace{Offset: logged.Oldest(), Since: since}
	if !logged.IsCold(place.Offset) {
		return logged.First, nil
	} else if pool == nil {
		return 0, errNoTarget
	}
	ctx, cancel := chans.Until(ctx, t.ctx.Done())
	defer cancel()
	o, err := locate(ctx, &cold.Finder{Store: pool}, logged.Cold, place)
	if err != nil {
		return 0, err
	}
	f, err := t.Fetch(ctx, o)
	if err != nil {
		return 0, err
	}
	return min(offsetIn(f, place), logged.First), nil
}
