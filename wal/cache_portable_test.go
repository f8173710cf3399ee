//go:build !linux || portable

package wal

import (
	"os"
	"testing"
)

func residency(t testing.TB, _ *segmentFile) []byte {
	t.Skip("a portable build does not manage the page cache")
	return nil
}

func isDirect(*os.File) bool { return false }
