package simtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// errMoved says that the broker's own workers have changed the log while it was copied.
var errMoved = errors.New("the log keeps changing")

// compareWithReplay fails the test unless a broker that has just opened has the state of a fresh start from a copy of its log. That start
// has no index, so it shares nothing with what the broker has taken over from its follower. It takes no fake time.
func (s *Server) compareWithReplay(data string) {
	sim, err := s.Machine.Sim, errMoved
	for attempt := 0; attempt < 100 && errors.Is(err, errMoved); attempt++ {
		var got state.Digest
		if got, err = s.Digest(); err != nil { // its term has ended, or its disk is full
			sim.Note("%s has no digest to compare: %v", s.Machine.Name, err)
			return
		}
		err = s.compare(&got, data)
	}
	if err != nil {
		sim.Note("the promotion of %s fails its check", s.Machine.Name)
		sim.Errorf("%s, promoted in term %d of group %d: %v", s.Machine.Name, s.Term, s.Group, err)
	}
	sim.Promotions.Add(1)
}

func (s *Server) compare(got *state.Digest, data string) error {
	fresh, err := os.MkdirTemp(filepath.Dir(s.Machine.Data), "replay")
	if err != nil {
		return err
	}
	defer os.RemoveAll(fresh)
	if err := copyLog(filepath.Join(data, "log"), filepath.Join(fresh, "log")); err != nil {
		return err
	}
	if s.Log().Last() != got.LSN {
		return errMoved
	}
	f, err := follower.Open(follower.Config{
		Data: fresh, SegmentSize: s.Machine.SegmentSize, Replicated: true, SkipsFilters: true, IndexFS: vfs.NewMem(),
		Disk: wal.Disk{Datasync: func(*os.File) error { return nil }, Allocate: allocate},
	})
	if err != nil {
		return fmt.Errorf("a fresh start: %w", err)
	}
	want, err := f.Digest()
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("a fresh start: %w", err)
	}
	if found := want.Differences(got); found != nil || want.LSN != got.LSN {
		return fmt.Errorf("its state at record %d differs from a fresh start's at %d: %q", got.LSN, want.LSN, found)
	}
	return nil
}

// copyLog copies the files of an open log. [wal.Log.Hold] would wait for a mutex, and so could stop fake time.
func copyLog(from, to string) error {
	before, err := recordFiles(from)
	err = errors.Join(err, os.Mkdir(to, 0o750))
	for _, name := range before {
		data, failed := os.ReadFile(filepath.Join(from, name))
		err = errors.Join(err, failed, os.WriteFile(filepath.Join(to, name), data, 0o640))
	}
	after, failed := recordFiles(from)
	if errors.Is(err, fs.ErrNotExist) || !slices.Equal(before, after) {
		return errMoved
	}
	return errors.Join(err, failed)
}

func recordFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if ext := filepath.Ext(entry.Name()); ext == ".seg" || ext == ".old" {
			names = append(names, entry.Name())
		}
	}
	return names, err
}
