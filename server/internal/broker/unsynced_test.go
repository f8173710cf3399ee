package broker_test

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// withoutSyncs makes syncs and preallocation do nothing, unless cfg has its own. Most tests cannot observe a sync: a
// copy of the data folder reads the page cache. Soak runs keep the real calls.
func withoutSyncs(cfg broker.Config) broker.Config {
	if keep := testsize.Pick(false, false, true); keep {
		return cfg
	}
	if cfg.Disk.Datasync == nil {
		cfg.Disk.Datasync = func(*os.File) error { return nil }
	}
	if cfg.Disk.Allocate == nil {
		cfg.Disk.Allocate = func(file *os.File, size int64, _ func(int64) error) error { return file.Truncate(size) }
	}
	if cfg.IndexFS == nil {
		cfg.IndexFS = unsyncedFS{vfs.Default}
	}
	return cfg
}

type unsyncedFS struct{ vfs.FS }

func (fs unsyncedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return unsynced(fs.FS.Create(name, category))
}

func (fs unsyncedFS) OpenDir(name string) (vfs.File, error) { return unsynced(fs.FS.OpenDir(name)) }

func unsynced(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{file}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                    { return nil }
func (unsyncedFile) SyncData() error                { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error)     { return true, nil }
func (unsyncedFile) Preallocate(int64, int64) error { return nil }
