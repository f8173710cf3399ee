package main_test

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestReleasedFoldersKeepTheMeaningOfTheTransactionID(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	for folder, ignored := range map[string]bool{"ade636a/killed": true, "f782ebe/compacted": true, "894722e/killed": false} {
		dir := filepath.Join(t.TempDir(), "data")
		check(t, unpack(filepath.Join(releasedFolders, folder+".tar.gz"), dir))
		b := startReleased(t, binary, dir)
		b.run("vhost add new")
		b.run("vhost ignore-header --off other x-transaction-id")
		b.kill()
		b = startReleased(t, binary, dir)
		for vhost, want := range map[string]bool{"%2F": ignored, "other": false, "new": false} {
			if got := b.controlSocket().must("GET /api/vhosts/" + vhost); strings.Contains(got, `"ignore_transaction_id":true`) != want {
				t.Errorf("%s: %s", folder, got)
			}
		}
		b.stop()
	}
}
