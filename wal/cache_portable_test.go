//go:build !linux || portable

package wal

import (
	"os"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

func residency(t testing.TB, _ *segmentFile) []byte {
	lane.Unsupported(t, "a portable build does not manage the page cache")
	return nil
}

func isDirect(*os.File) bool { return false }
