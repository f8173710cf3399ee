//go:build linux && !portable

package wal

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

func TestStartIgnoresRecordsThatOnlyThePageCacheHas(t *testing.T) {
	t.Parallel()
	smalldisk.EachOf(t, []smalldisk.Kind{smalldisk.Ext4, smalldisk.XFS}, func(t *testing.T, disk *smalldisk.Disk) {
		running, crashed := t.TempDir(), filepath.Join(disk.Folder, "log")
		l := openLog(t, Config{Dir: running, SegmentSize: 1 << 20})
		must(t, l.SyncTo(t.Context(), appendBodies(t, l, "synced")))
		unwritten := strings.Repeat("u", 20_000)
		appendBodies(t, l, unwritten)
		must(t, os.Mkdir(crashed, 0o750))
		cloneInto(t, running, crashed)
		disk.LoseWrite([]byte(unwritten[:4096]))

		after := openOnly(t, Config{Dir: crashed, SegmentSize: 1 << 20})
		if got := bodies(t, after); !slices.Equal(got, []string{"synced"}) || after.Recovery().Lost() > 0 {
			t.Errorf("found %.10q, %+v", got, after.Recovery())
		}
	})
}
