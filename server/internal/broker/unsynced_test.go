package broker_test

import (
	"os"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/store"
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
		cfg.IndexFS = store.UnsyncedFS()
	}
	return cfg
}
