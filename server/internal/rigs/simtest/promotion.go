package simtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// copyLog copies the closed log of a node that is about to lead to a new data folder.
func (m *Machine) copyLog(data string) (fresh string, err error) {
	if fresh, err = os.MkdirTemp(filepath.Dir(m.Data), "fresh"); err != nil {
		return "", err
	}
	from, to := filepath.Join(data, "log"), filepath.Join(fresh, "log")
	entries, err := os.ReadDir(from)
	err = errors.Join(err, os.Mkdir(to, 0o750))
	for _, entry := range entries {
		if ext := filepath.Ext(entry.Name()); ext == ".seg" || ext == ".old" {
			contents, failed := os.ReadFile(filepath.Join(from, entry.Name()))
			err = errors.Join(err, failed, os.WriteFile(filepath.Join(to, entry.Name()), contents, 0o640))
		}
	}
	return fresh, err
}

// compareWithFreshStart compares a broker that has just opened with a follower that starts from the folder of copyLog. That has no index,
// so it shares nothing with what the broker has taken over. It takes no fake time.
func (s *Server) compareWithFreshStart(fresh string) error {
	sim := s.Machine.Sim
	promoted, err := s.Digest()
	if err != nil { // its term has ended, or its disk is full
		sim.Note("%s has no digest to compare: %v", s.Machine.Name, err)
		return nil
	}
	f, err := follower.Open(follower.Config{
		Data: fresh, SegmentSize: s.Machine.SegmentSize, Replicated: true, SkipsFilters: true, IndexFS: vfs.NewMem(),
		Disk: wal.Disk{Datasync: func(*os.File) error { return nil }, Allocate: allocate},
	})
	if err != nil {
		return fmt.Errorf("a fresh start: %w", err)
	}
	sim.Promotions.Add(1)
	return errors.Join(s.replay(f, &promoted), f.Close())
}

// replay gives the follower what the broker has logged up to its digest. That begins with a snapshot of the broker's topology, which could
// pass a mistake on to the follower. So the snapshot must change nothing.
func (s *Server) replay(f *follower.Follower, promoted *state.Digest) error {
	entries := s.Log().Entries(f.Applied() + 1)
	takeWhile := func(more func(next segment.LSN) bool) (state.Digest, error) {
		for f.Applied() < promoted.LSN && more(f.Applied()+1) {
			entry, err := entries.Next()
			if err == nil {
				err = f.Take(entry)
			}
			if err != nil {
				return state.Digest{}, err
			}
		}
		return f.Digest()
	}
	start, err := f.Digest()
	if err != nil {
		return err
	}
	snapshot, err := takeWhile(s.isSnapshot)
	if err != nil {
		return err
	}
	start.LSN = snapshot.LSN
	if found := snapshot.Differences(&start); found != nil {
		return fmt.Errorf("its snapshot differs from a fresh start's state: %q", found)
	}
	end, err := takeWhile(func(segment.LSN) bool { return true })
	if found := promoted.Differences(&end); err == nil && found != nil {
		return fmt.Errorf("its digest differs from a fresh start's: %q", found)
	}
	return err
}

func (s *Server) isSnapshot(lsn segment.LSN) bool {
	view := s.NewView()
	defer view.Release()
	record, err := view.Record(lsn)
	return err == nil && record.Kind() == segment.KindTopologySnapshot // Entries reports the error
}
