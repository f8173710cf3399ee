package admin_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/claims"
)

func TestDiskNamesTheOwnersOfItsSpace(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", `{"durable":true}`)
	f.publish("q", strings.Repeat("x", 5000))
	disk := get[api.Disk](f, "/api/disk")
	if !slices.ContainsFunc(disk.Owners, func(o api.DiskOwner) bool { return o.Owner == claims.Queue && o.Queue == "q" && o.Bytes >= 5000 }) {
		t.Errorf("owners %+v", disk.Owners)
	}
	if last := disk.Files[len(disk.Files)-1]; !slices.Contains(last.Claims, claims.Queue) || !slices.Contains(last.Claims, claims.History) {
		t.Errorf("files %+v", disk.Files)
	}
	if answer := f.want(200, "DELETE", "/api/queues/%2F/q/contents?count=true", ""); !strings.Contains(answer, `"purged":1`) {
		t.Errorf("the purge answers %s", answer)
	}
	if disk = get[api.Disk](f, "/api/disk"); slices.Contains(disk.Files[len(disk.Files)-1].Claims, claims.Queue) {
		t.Errorf("files after the purge: %+v", disk.Files)
	}
}
