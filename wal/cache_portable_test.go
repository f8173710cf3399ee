//go:build !linux || portable

package wal

import (
	"os"
	"testing"
)

func cachedPages(t testing.TB, _ *segmentFile) int {
	t.Skip("a portable build does not manage the page cache")
	return 0
}

func isDirect(*os.File) bool { return false }
