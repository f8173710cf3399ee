package main_test

import (
	"encoding/json"
	"path/filepath"
	"testing"
)

func TestReleasedHostsKeepOnlyTheHeadersThatTheyHaveUsed(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	for folder, used := range map[string]bool{"ade636a/killed": false, "f782ebe/compacted": false, "894722e/killed": true, "40f479cc/killed": true} {
		dir := filepath.Join(t.TempDir(), "data")
		check(t, unpack(filepath.Join(releasedFolders, folder+".tar.gz"), dir))
		b := startReleased(t, binary, dir)
		b.run("vhost add new")
		b.run("vhost use-header other x-transaction-id")
		b.kill()
		b = startReleased(t, binary, dir)
		all := b.controlSocket().must("GET /api/vhosts?columns=name,ignore_transaction_id")
		var hosts []struct {
			Name    string
			Ignores bool `json:"ignore_transaction_id"`
		}
		check(t, json.Unmarshal([]byte(all), &hosts))
		for _, h := range hosts {
			if want := h.Name == "other" || h.Name == "/" && used; h.Ignores == want {
				t.Errorf("%s: host %s in %s", folder, h.Name, all)
			}
		}
		b.stop()
	}
}
