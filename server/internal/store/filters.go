package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

const (
	filterEvery = 30 * time.Second // between two passes
	// filterAge is how long a file must have stayed while the log grows. Under a high load, the default history lasts only seconds.
	filterAge = 3 * time.Minute
	// filterRest is the pause after a build while the log grows, as a multiple of the build's time.
	filterRest = 3
)

// FilterBuilder gives the log files that stay their filters (package lookup), and removes those of files that are gone. It takes no lock and
// no lease, so nothing waits for it. It has no timer while no file waits for a filter.
type FilterBuilder struct {
	store   *Store
	changed chan struct{} // capacity 1; the log may have other files

	// Owned by Run.
	files   map[lookup.Identity]*filterState
	last    segment.LSN // the log's last record before the pause
	failing bool
}

// filterState is what the builder knows of a sealed file.
type filterState struct {
	seen     time.Time
	built    bool // or found sound
	hopeless bool // another attempt would fail too
}

// Run builds filters until stop is closed.
func (b *FilterBuilder) Run(stop <-chan struct{}) {
	if b.store.cfg.Offline || b.store.cfg.Temporary {
		return
	}
	ctx, cancel := chans.Until(context.Background(), stop)
	defer cancel()
	for {
		waiting := b.pass(ctx)
		for !waiting {
			select {
			case <-stop:
				return
			case <-b.changed:
				waiting = len(b.files) > 0 || b.store.Log.TotalsFrom(0).Files > 1
			}
		}
		b.last = b.store.Log.Last()
		if !chans.Sleep(ctx, filterEvery) {
			return
		}
	}
}

// pass builds the filters that are due, and reports whether a file still waits. After a failure, only a change of the log brings a retry.
// The newest files go first, because they stay longest.
func (b *FilterBuilder) pass(ctx context.Context) (waiting bool) {
	s, began := b.store, time.Now()
	folder, files := lookup.FolderOf(s.cfg.Data), s.Log.Segments()
	kept := folder.Sweep(files)
	fresh := b.files == nil // a start needs the disk for other things
	b.track(files)
	for i, file := range slices.Backward(files) {
		state, idle := b.files[lookup.IdentityOf(file)], s.Log.Last() == b.last
		switch {
		case state == nil:
			waiting = waiting || i < len(files)-1 && s.Disk.WorkingSpace() > 0 && s.cfg.Failed() == nil // it is about to be sealed
		case state.hopeless, state.built && kept[folder.Path(file)]:
		case fresh, !idle && (time.Since(state.seen) < filterAge || time.Since(began) > filterAge):
			waiting = true
		case ctx.Err() != nil || s.Disk.WorkingSpace() < s.cfg.SegmentSize || !b.build(ctx, folder, file, state):
			return false
		}
	}
	return waiting
}

// track notes new sealed files, and forgets those that are gone.
func (b *FilterBuilder) track(files []wal.SegmentInfo) {
	known := b.files
	b.files = make(map[lookup.Identity]*filterState, len(files))
	for _, file := range files {
		if id := lookup.IdentityOf(file); known[id] != nil {
			b.files[id] = known[id]
		} else if file.Sealed {
			b.files[id] = &filterState{seen: time.Now()}
		}
	}
}

// build reports whether the pass should go on.
func (b *FilterBuilder) build(ctx context.Context, folder lookup.Folder, file wal.SegmentInfo, state *filterState) bool {
	began := time.Now()
	switch err := folder.Build(ctx, file); {
	case err == nil:
		state.built, b.failing = true, false
	case ctx.Err() != nil:
		return false
	case errors.Is(err, lookup.ErrUnfit):
		state.hopeless = true // the scrubber reports damage
	default:
		if !b.failing {
			b.store.cfg.Logger.Warn("a log file has no filter, so look-ups will scan it", "error", err)
		}
		b.failing, state.seen = true, time.Now()
		return false
	}
	return b.store.Log.Last() == b.last || chans.Sleep(ctx, filterRest*time.Since(began))
}
