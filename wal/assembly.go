package wal

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// Assembly builds a copy of another member's log from files that this member has already, and from received ones. The former are never
// written to, so they may be hard links. The latter get epochs and watermarks that fit between them. The caller syncs the files.
type Assembly struct {
	heads *Heads
	dir   string
	names []string
	slots []assemblySlot // one for each name
}

// assemblySlot is a file's place in the order of the log. A generation is the high half of an epoch.
type assemblySlot struct {
	kept    bool
	trusted bool // it was kept without being read
	stamps

	// The limits that the kept files set for a missing one.
	maxGeneration        uint64
	minSynced, maxSynced segment.LSN
}

// Assemble begins a log in dir that will have the named files, which are sorted. The files that dir has already must have the
// [Contents.Fingerprint] of their originals. Assemble reads them, and removes those that are damaged or out of order. It does not read
// the files that h knows: they were part of the member's log, and the scrubber goes on checking them.
func (h *Heads) Assemble(ctx context.Context, dir string, names []string) (*Assembly, error) {
	a := &Assembly{heads: h, dir: dir, names: names, slots: make([]assemblySlot, len(names))}
	generation, synced := uint64(0), segment.LSN(0)
	proven := synced // without the upper bounds of trusted files, which are in order among themselves
	for i, name := range names {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		path, newest := filepath.Join(dir, name), parseName(names[len(names)-1]).base
		s, trusted, err := h.stampsOf(path)
		generation++
		inOrder := s.epoch>>32 >= generation && (s.compacted || s.firstSynced >= synced || trusted && s.firstSynced >= proven)
		// A start may write to the newest file, and no footer may promise records beyond the end of the copy.
		if err == nil && inOrder && i < len(names)-1 && s.sealedSynced < newest {
			a.slots[i] = assemblySlot{kept: true, trusted: trusted, stamps: s}
			if !trusted {
				proven = max(proven, s.lastSynced)
			}
			generation, synced = s.epoch>>32, max(synced, s.lastSynced)
		} else if err := os.RemoveAll(path); err != nil {
			return nil, err
		}
		a.slots[i].minSynced = synced
	}
	generation, synced = math.MaxUint32, math.MaxUint64
	for i := range slices.Backward(a.slots) {
		s := &a.slots[i]
		if s.maxGeneration, s.maxSynced = generation, synced; s.kept {
			generation = s.epoch >> 32
		}
		if s.kept && !s.compacted {
			synced = s.firstSynced
		}
		generation--
	}
	return a, nil
}

// stampsOf verifies a file unless h knows it. Cached pages may hide damage on the disk, so they are dropped first.
func (h *Heads) stampsOf(path string) (s stamps, trusted bool, err error) {
	if head := h.lookup(path); head != nil {
		return head.stamps(), true, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return s, false, err
	}
	_ = platform.DropCache(file, 0) // best effort
	file.Close()
	s, err = verifyAlone(path)
	return s, false, err
}

// Unsynced returns the names of the kept files that the caller must sync, since an interrupted copy may have left them.
func (a *Assembly) Unsynced() (names []string) {
	for i, name := range a.names {
		if a.slots[i].kept && !a.slots[i].trusted {
			names = append(names, name)
		}
	}
	return names
}

// Kept returns the sorted names of the files that need not be received.
func (a *Assembly) Kept() (names []string) {
	for i, name := range a.names {
		if a.slots[i].kept {
			names = append(names, name)
		}
	}
	return names
}

// Add verifies a received file, which is open for reading and writing, and fits it in. Files are added in the order of their names. Damage
// is returned as a [Fault]; later files may still be added, for the next attempt to keep.
func (a *Assembly) Add(file *os.File) error {
	i, found := slices.BinarySearch(a.names, filepath.Base(file.Name()))
	if !found || a.slots[i].kept {
		return fmt.Errorf("%s is not a missing file of the log", file.Name())
	}
	slot, least := &a.slots[i], uint64(1)
	if i > 0 {
		least += a.slots[i-1].epoch >> 32
		slot.minSynced = max(slot.minSynced, a.slots[i-1].lastSynced)
	}
	s, err := verifyAlone(file.Name())
	slot.lastSynced = min(max(s.lastSynced, slot.minSynced), slot.maxSynced)
	slot.epoch = min(max(s.epoch>>32, least), slot.maxGeneration)<<32 | s.epoch&math.MaxUint32
	if err != nil || slot.epoch == s.epoch && (s.compacted || s.firstSynced >= slot.minSynced && s.lastSynced <= slot.maxSynced) {
		return err
	}
	return editMapped(file, func(data []byte) { segment.RestampFile(data, s.epoch, slot.epoch, slot.minSynced, slot.maxSynced) })
}

// Check returns a [Fault] if the files do not continue each other.
func (a *Assembly) Check() error {
	r, err := a.heads.OpenReader(a.dir)
	if err != nil {
		return err
	}
	defer r.Close()
	if faults := r.Faults(); len(faults) > 0 {
		return faults[0]
	}
	return nil
}

// Restamp puts the epochs and watermarks of a closed log in order, when its files come from several members. It changes them in place, so
// they must have no other links, and a crash may damage them. It leaves damaged files as they are.
func Restamp(ctx context.Context, dir string) error {
	files, _, err := logFiles(dir)
	if err != nil {
		return err
	}
	a := &Assembly{dir: dir}
	for _, f := range files {
		a.names = append(a.names, filepath.Base(f.path))
		a.slots = append(a.slots, assemblySlot{maxGeneration: math.MaxUint32, maxSynced: math.MaxUint64})
	}
	for _, f := range files {
		file, err := os.OpenFile(f.path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		if err = a.Add(file); errors.As(err, new(Fault)) {
			err = nil
		}
		if err := errors.Join(err, platform.Datasync(file), file.Close(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// editMapped lets edit change a file through a mapping, which saves a system call for each batch.
func editMapped(file *os.File, edit func([]byte)) (err error) {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	data, err := unix.Mmap(int(file.Fd()), 0, int(info.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map %s: %w", file.Name(), err)
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil { // the disk is full or has failed
			err = fmt.Errorf("write %s: %v", file.Name(), p)
		}
		err = errors.Join(err, unix.Munmap(data))
	}()
	edit(data)
	return platform.FlushMapping(data)
}
