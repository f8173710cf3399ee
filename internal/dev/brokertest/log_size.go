package brokertest

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// LogBytes returns the size of the log in a data folder, without its spare and reserve files. The broker may be running.
func LogBytes(t testing.TB, data string) int64 {
	t.Helper()
	log := filepath.Join(data, "log")
	for {
		size, found := int64(0), false
		err := filepath.WalkDir(log, func(_ string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.HasPrefix(d.Name(), "spare-") || strings.HasPrefix(d.Name(), "start-reserve-") {
				return err
			}
			found = true
			info, err := d.Info()
			if err == nil {
				size += info.Size()
			}
			return err
		})
		if err == nil {
			return size
		}
		if renamed := found && errors.Is(err, fs.ErrNotExist); !renamed {
			t.Fatalf("size of the log: %v", err)
		}
	}
}
