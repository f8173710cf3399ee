package store

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/wal"
)

// skipsSyncs reports whether nothing has to survive a power cut. Syncs would take most of the time of a start.
func (c *Config) skipsSyncs() bool { return c.Temporary && c.Log.Sync == wal.SyncOS }

// UnsyncedFS returns a Config.IndexFS that neither syncs nor preallocates the files that it creates.
func UnsyncedFS() vfs.FS { return unsyncedFS{vfs.Default} }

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
