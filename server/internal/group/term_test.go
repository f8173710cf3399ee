package group_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/wal"
)

func begin(t *testing.T, cfg group.Config, disk wal.Disk) (*group.Term, *wal.Log) {
	t.Helper()
	cfg.OnSafe = func(segment.LSN) {}
	term := group.NewTerm(cfg)
	log, err := wal.Open(wal.Config{Dir: t.TempDir(), SegmentSize: 1 << 20, Sync: cfg.Sync, Disk: disk, OnSynced: func(segment.LSN) { term.Synced() }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	term.Begin(log)
	if err := log.Start(); err != nil {
		t.Fatal(err)
	}
	return term, log
}

func oneRecord() *segment.Batch {
	var b segment.Batch
	b.AppendHorizon(1, 1, 1, 1)
	return &b
}

func wantErr(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func TestSafeStopsWhenTheTermEnds(t *testing.T) {
	term, log := begin(t, group.Config{}, wal.Disk{})
	wantErr(t, "append", term.AppendIf(oneRecord(), nil, nil), nil)
	safe := log.Last()
	wantErr(t, "wait", term.AwaitSafe(safe), nil)
	wantErr(t, "append", term.AppendIf(oneRecord(), nil, nil), nil)
	term.End()
	<-term.Done()

	last := log.Last()
	wantErr(t, "local sync", log.SyncTo(t.Context(), last), nil)
	term.End()
	wantErr(t, "append", term.AppendIf(oneRecord(), nil, nil), group.ErrNotLeader)
	wantErr(t, "wait", term.AwaitSafe(last), group.ErrNotLeader)
	wantErr(t, "wait for both", term.AwaitSafeAndSynced(t.Context(), last), group.ErrNotLeader)
	if term.Safe() != safe || log.Last() != last || term.Leased() {
		t.Errorf("Safe %d, last %d, leased %v; want %d, %d, false", term.Safe(), log.Last(), term.Leased(), safe, last)
	}
}

func TestEndWakesThoseWhoWaitForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		repaired := make(chan struct{})
		defer close(repaired)
		term, log := begin(t, group.Config{}, wal.Disk{Datasync: func(f *os.File) error {
			if hung.Load() && strings.HasSuffix(f.Name(), ".seg") {
				<-repaired
			}
			return nil
		}})
		hung.Store(true)
		wantErr(t, "append", term.AppendIf(oneRecord(), nil, nil), nil)
		answers := make(chan error)
		go func() { answers <- term.AwaitSafe(log.Last()) }()
		go func() { answers <- term.AwaitSafeAndSynced(t.Context(), log.Last()) }()
		synctest.Wait()
		term.End()
		wantErr(t, "first wait", <-answers, group.ErrNotLeader)
		wantErr(t, "second wait", <-answers, group.ErrNotLeader)
	})
}

func TestEitherWatermarkMayBeAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		term, log := begin(t, group.Config{Sync: wal.SyncOS, Replicate: gate.Replicate}, wal.Disk{})
		wantErr(t, "append", term.AppendIf(oneRecord(), nil, nil), nil)
		wantErr(t, "wait", term.AwaitSafe(log.Last()), nil)
		if log.Durable() == log.Last() {
			t.Error("Safe has waited for an fdatasync")
		}
		wantErr(t, "wait for both", term.AwaitSafeAndSynced(t.Context(), log.Last()), nil)
		if log.Durable() != log.Last() {
			t.Error("no fdatasync")
		}

		gate.Hold(t)
		wantErr(t, "append", term.AppendIf(oneRecord(), nil, nil), nil)
		ctx, cancel := context.WithCancel(t.Context())
		answer := make(chan error)
		go func() { answer <- term.AwaitSafeAndSynced(ctx, log.Last()) }()
		synctest.Wait()
		cancel()
		wantErr(t, "wait for both", <-answer, context.Canceled)
	})
}

func TestTermAddsNoAllocationToAnAppend(t *testing.T) {
	term, log := begin(t, group.Config{Sync: wal.SyncOS}, wal.Disk{})
	batch, may := oneRecord(), func() error { return nil }
	alone := testing.AllocsPerRun(200, func() { _ = log.AppendIf(batch, may, nil) })
	through := testing.AllocsPerRun(200, func() {
		_ = term.AppendIf(batch, may, nil)
		_ = term.AwaitSafe(term.Safe())
	})
	if through > alone {
		t.Errorf("%v allocations through the term, %v without", through, alone)
	}
}
