package admin_test

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rigs/feedtest"

	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func TestDigestEqualsThatOfAFollower(t *testing.T) {
	f := newFixture(t)
	f.want(http.StatusCreated, "PUT", "/api/queues/%2F/q", `{"durable": true}`)
	for _, mode := range []string{"1", "2"} {
		f.want(http.StatusOK, "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"properties": {"delivery_mode": `+mode+`}, "routing_key": "q", "payload": "m", "payload_encoding": "string"}`)
	}
	d := get[state.Digest](f, "/api/digest")
	if len(d.Queues) != 1 || d.Queues[0].Messages != 1 || d.Queues[0].Sum != uint64(d.LSN) {
		t.Errorf("digest: %+v", d)
	}

	replica, err := follower.Open(follower.Config{Data: t.TempDir(), SegmentSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer replica.Close()
	feed, err := feedtest.New(replica, filepath.Dir(filepath.Dir(f.broker.Log().Segments()[0].Path)))
	if err != nil {
		t.Fatal(err)
	}
	defer feed.Close()
	if err := feed.Compare(func() (state.Digest, error) { return d, nil }); err != nil {
		t.Error(err)
	}
}
