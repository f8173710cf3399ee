package broker_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/millrace-mq/millrace/server/internal/rigs/powercut"
)

// machine is a computer whose power can be cut. Its index is in Pebble's own file system in memory, which also knows what was synced.
type machine struct {
	log   *powercut.Disk
	index string // folder
	mem   *vfs.MemFS
}

func newMachine(t testing.TB, data string) *machine {
	m := &machine{log: powercut.New(t, filepath.Join(data, "log")), index: filepath.Join(data, "index"), mem: vfs.NewCrashableMem()}
	if err := m.mem.MkdirAll(m.index, 0o750); err != nil {
		t.Fatal(err)
	}
	for at := data; ; at = filepath.Dir(at) { // the folders themselves are made once, and synced then
		dir, err := m.mem.OpenDir(at)
		if err == nil {
			err = errors.Join(dir.Sync(), dir.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		if at == filepath.Dir(at) {
			return m
		}
	}
}

// indexFS is where the index of the machine is.
func (m *machine) indexFS() vfs.FS {
	return errorfs.Wrap(m.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo, errorfs.OpCreate, errorfs.OpRename, errorfs.OpRemove:
			m.log.Operation()
		}
		return nil
	}))
}

// cut leaves in a folder what a power cut would leave of the log, and returns a function that gives the matching index. That stays in
// memory, because real syncs would make the test slow.
func (m *machine) cut(log powercut.Paused, folder string, chance *rand.Rand) (index func() (vfs.FS, error), err error) {
	if err := log.Cut(filepath.Join(folder, "log"), chance); err != nil {
		return nil, err
	}
	clone := m.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: []int{0, 50, 100}[chance.IntN(3)], RNG: chance})
	return func() (vfs.FS, error) {
		fs := vfs.NewMem()
		ok, err := vfs.Clone(clone, fs, m.index, filepath.Join(folder, "index"))
		if err == nil && !ok {
			err = fmt.Errorf("%s is not there after a power cut", m.index)
		}
		return fs, err
	}, nil
}
