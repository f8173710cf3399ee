package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// Offline operations open a broker without clients. That is an ordinary start and stop: transient data is dropped and messages expire.

// Compacted reports what Compact did.
type Compacted struct {
	FilesBefore, FilesAfter int   // of the log
	BytesBefore, BytesAfter int64 // in those files
	Records, Survivors      int   // in the rewritten files
}

// anyUndoTime stands for the undo time of a stopped broker, which is not known. It keeps every undo that the broker still had.
const anyUndoTime = 100 * 365 * 24 * time.Hour

// Compact removes the dead records from the log, and compresses the rest. It keeps what an undo or a history-time needs, unless all is set.
// It uses only cfg.Data and cfg.Logger. If ctx ends, it stops early and leaves the folder consistent.
func Compact(ctx context.Context, cfg Config, all bool) (done Compacted, err error) {
	if cfg.UndoTime = 0; !all {
		cfg.UndoTime = anyUndoTime
	}
	if done.FilesBefore, done.BytesBefore, err = logSize(cfg.Data); err != nil {
		return done, err
	}
	b, err := openOffline(cfg)
	if err != nil {
		return done, err
	}
	if err = b.compact(ctx); ctx.Err() == nil {
		err = errors.Join(err, b.store.Erasures.Scour(ctx))
	}
	stats := b.CompactionStats()
	done.Records, done.Survivors = stats.Records, stats.Survivors
	if err = cmp.Or(err, b.Close()); err != nil {
		return done, fmt.Errorf("compact %s: %w", cfg.Data, err)
	}
	done.FilesAfter, done.BytesAfter, err = logSize(cfg.Data)
	return done, err
}

// compact runs compaction passes until one finds nothing to do. Damaged files are left alone and reported at the end.
func (b *Broker) compact(ctx context.Context) error {
	var damaged error
	for done := -1; ; {
		runs := b.CompactionStats().Runs
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if runs == done {
			return damaged
		}
		done = runs
		if err := b.store.Log.AwaitSealed(ctx); err != nil && !errors.Is(err, wal.ErrFull) { // this pass may make room for the footer
			return err
		}
		if err := b.store.Checkpoints.Write(); err != nil { // openOffline has disabled automatic checkpoints
			return err
		}
		if err := b.store.Compactor.Compact(ctx); errors.Is(err, segment.ErrCorrupt) || errors.Is(err, wal.ErrUnreadable) {
			damaged = err
		} else if err != nil {
			return err
		}
	}
}

// RebuildIndex sets the index aside and rebuilds it from the log. aside is the old index's new path, or empty if there was none. It uses
// only cfg.Data, cfg.Repair and cfg.Logger.
func RebuildIndex(cfg Config) (r Recovery, aside string, err error) {
	if _, _, err := logSize(cfg.Data); err != nil {
		return r, "", err
	}
	dir := filepath.Join(cfg.Data, "index")
	if _, err := os.Stat(dir); err == nil {
		aside = store.AsideName(dir, "before")
	}
	cfg.indexAside, cfg.keepsFloor = aside, true // the settings for history are not known here
	b, err := openOffline(cfg)
	if err != nil {
		return r, aside, err
	}
	return b.Recovery(), aside, b.Close()
}

// RestateIndex writes into the log what only the index may still know after records were lost: see [store.Store.OpenToRestate]. It does
// nothing if the index is of no use. It uses only cfg.Data and cfg.Logger.
func RestateIndex(cfg Config) error {
	b := newBroker(Config{Data: cfg.Data, Logger: cfg.Logger, Repair: true, SegmentSize: segmentSize(cfg.Data), offline: true}.withDefaults())
	if err := b.store.OpenToRestate(); errors.Is(err, store.ErrNothingToRestate) {
		b.logger.Info("rebuilding the index from the log", "why", err)
		return nil
	} else if err != nil {
		return err
	}
	b.recovery.Recovery = b.store.Recovery
	err := b.logStart(b.Now())
	b.term.End()
	return errors.Join(err, b.store.Close())
}

// Amend lets amend read a data folder's state, and call [VHost.StoreState] and the methods in rewind.go. It syncs their records. It logs no start
// and no settlement, so the next start finds the same messages and history. It uses only cfg.Data, cfg.SegmentSize, cfg.Repair and cfg.Logger.
func Amend(cfg Config, amend func(*Broker) error) (err error) {
	b := newBroker(Config{
		Data: cfg.Data, SegmentSize: cfg.SegmentSize, Repair: cfg.Repair, Logger: cfg.Logger, offline: true, keepsFloor: true,
	}.withDefaults())
	if err := b.store.Open(); err != nil {
		return err
	}
	b.recovery.Recovery = b.store.Recovery
	defer func() {
		b.Stop()
		b.term.End()
		err = errors.Join(err, b.store.Close())
	}()
	for vh := range b.hosts {
		if err := vh.readHidden(vh.Branches.Recover, vh.ClientKeys.Recover); err != nil {
			return err
		}
	}
	if err := amend(b); err != nil {
		return err
	}
	return b.AwaitAllSafe()
}

// EraseRestored tells a restored data folder of all erasures. It erases the stored ones of their messages again, and rewrites their files;
// the next start removes those from their queues. It uses only what [Amend] does.
func EraseRestored(ctx context.Context, cfg Config, all, stored *erasure.Set) error {
	return Amend(cfg, func(b *Broker) error {
		if err := b.state.KeepErased(b.term, all.Without(stored).Without(b.state.Erased())); err != nil || stored == nil {
			return err
		}
		search := newCopySearch(b, stored, 0)
		if err := search.countListed(); err != nil {
			return err
		}
		if _, err := b.state.CommitErasure(b.term, &state.Erasure{Listed: stored.All(), Counts: search.countsByHost()}); err != nil {
			return err
		}
		return b.store.Erasures.Scour(ctx)
	})
}

// openOffline opens a broker that has no clients and writes checkpoints only on request.
func openOffline(cfg Config) (*Broker, error) {
	return Open(Config{
		Data: cfg.Data, Logger: cfg.Logger, Repair: cfg.Repair, SegmentSize: segmentSize(cfg.Data),
		CheckpointEvery: math.MaxInt64, CheckpointBytes: math.MaxInt64,
		UndoTime: cfg.UndoTime, NoFirstStart: true, offline: true, indexAside: cfg.indexAside, keepsFloor: cfg.keepsFloor,
	})
}

// segmentSize returns the size of the folder's spare segments. With any other size they could not be used.
func segmentSize(data string) (size int64) {
	spares, _ := filepath.Glob(filepath.Join(data, "log", "spare-*.seg"))
	for _, path := range spares {
		if info, err := os.Stat(path); err == nil && (wal.Config{Dir: data, SegmentSize: info.Size()}).Validate() == nil {
			size = max(size, info.Size())
		}
	}
	return size
}

// logSize counts the log's files and bytes, excluding spares and unrelated files.
func logSize(data string) (files int, bytes int64, err error) {
	entries, err := os.ReadDir(filepath.Join(data, "log"))
	if err != nil {
		return 0, 0, err
	}
	for _, entry := range entries {
		name := entry.Name()
		if strings.HasPrefix(name, "spare-") || !strings.HasSuffix(name, ".seg") && !strings.HasSuffix(name, ".old") {
			continue
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, 0, err
		}
		files++
		bytes += info.Size()
	}
	return files, bytes, nil
}
