//go:build !portable

package pace_test

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/pace"
)

func TestWritesLeaveAtMostAStepForTheSync(t *testing.T) {
	var disk pace.Disk
	disk.BeginSync()
	file := create(t)
	err := disk.NewJob().Write(file.Fd(), make([]byte, 16*step), func(piece []byte) error {
		_, err := file.Write(piece)
		var pages unix.Cachestat_t
		if err := unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
			lane.Unsupported(t, "the kernel does not count a file's dirty pages: %v", err)
		}
		if pending := int(pages.Dirty+pages.Writeback) * unix.Getpagesize(); pending > step {
			t.Fatalf("%d bytes wait for the disk", pending)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
