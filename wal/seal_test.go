package wal

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAwaitSealedReturnsTheResultOfTheFooter(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		write, want error
	}{
		{"written", nil, nil},
		{"full disk", unix.ENOSPC, ErrFull},
		{"failed write", errDisk, ErrStopped},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			disk, allowed := unsyncedDisk(), make(chan struct{})
			disk.WriteAt = func(file *os.File, p []byte, offset int64) (int, error) {
				if offset+int64(len(p)) == testSegmentSize { // a footer
					<-allowed
					if c.write != nil {
						return 0, c.write
					}
				}
				return file.WriteAt(p, offset)
			}
			l := openLog(t, Config{Dir: t.TempDir(), Disk: disk})
			for range 2 {
				appendBodies(t, l, strings.Repeat("x", testSegmentSize*2/3))
			}
			cancelled, cancel := context.WithCancel(t.Context())
			cancel()
			if err := l.AwaitSealed(cancelled); !errors.Is(err, context.Canceled) {
				t.Errorf("before the footer is written: %v", err)
			}
			close(allowed)
			if err := l.AwaitSealed(t.Context()); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if sealed := l.Segments()[0].Sealed; sealed != (c.want == nil) {
				t.Errorf("the first segment is sealed: %v", sealed)
			}
		})
	}
}
