package contract

import (
	"crypto/rand"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/bytesearch"
)

// newMarker returns a text that nothing else has, and that Snappy leaves as it is.
func newMarker() string { return "secret" + rand.Text() }

// filesWith returns the files below some folders that have a marker. It starts again if a file is replaced meanwhile.
func filesWith(t *testing.T, marker string, folders ...string) (found []string) {
	t.Helper()
	brokertest.Eventually(t, "a search of all files", func() bool {
		var err error
		found, err = bytesearch.Files(marker, folders...)
		return err == nil
	})
	return found
}

// wantStored is the control: each folder has the marker before an erasure.
func wantStored(t *testing.T, marker string, folders ...string) {
	t.Helper()
	for _, folder := range folders {
		brokertest.Eventually(t, "the marker in "+folder, func() bool { return len(filesWith(t, marker, folder)) > 0 })
	}
}

func wantNowhere(t *testing.T, marker string, folders ...string) {
	t.Helper()
	if found := filesWith(t, marker, folders...); len(found) > 0 {
		t.Errorf("the erased text is still in %v", found)
	}
}
