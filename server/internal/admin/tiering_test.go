package admin_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coldtest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// tiered is an API over the stream s, most of whose messages are cold.
type tiered struct {
	*fixture
	core   *coretest.Fixture
	client *coretest.Client
	target *coldtest.Bucket
}

const (
	tieredMessages = 200
	tieredFree     = 1 << 30
)

func newTiered(t *testing.T) *tiered {
	t.Helper()
	target := new(coldtest.Bucket)
	cfg := broker.Config{Cold: target.Target(), RetainBytes: 64 << 20} // an undo needs history
	cfg.Alarms.Sources.Free = func(string) (uint64, error) { return tieredFree, nil }
	core := coretest.OpenWith(t, cfg)
	f := &tiered{fixtureOf(t, core.Broker), core, core.Client(), target}
	f.client.Stream("s", nil)
	f.send("s", tieredMessages)
	f.want(204, "PUT", "/api/stream-offsets/%2F/s", `{"name":"slow","offset":3}`)
	core.Policy("^s", amqp.Table{"local-bytes": int64(100_000)})
	core.Eventually("a cold part", func() bool { return f.stream().Own.Parts.ColdMessages > 0 })
	return f
}

func (f *tiered) send(queue string, messages int) {
	f.Helper()
	f.client.SendConfirmed(queue, slices.Repeat([]string{coretest.Numbered(0)}, messages)...)
}

type shownStream struct {
	Messages int              `json:"messages"`
	Bytes    int64            `json:"message_bytes"`
	Own      api.QueueDetails `json:"millrace"`
}

func (f *tiered) stream() shownStream { return get[shownStream](f.fixture, "/api/queues/%2F/s") }

func (f *tiered) findings(kind string) []api.Finding {
	return slices.DeleteFunc(get[[]api.Finding](f.fixture, "/api/attention"), func(found api.Finding) bool { return found.Kind != kind })
}

// scrape returns /metrics.
func (f *tiered) scrape() string {
	w := httptest.NewRecorder()
	pages := metrics.New(metrics.Config{Broker: f.broker, Monitor: f.api.Monitor, MQTT: func() metrics.MQTT { return metrics.MQTT{} }})
	pages.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

func (f *tiered) wantSeries(series ...string) {
	f.Helper()
	page := f.scrape()
	for _, line := range series {
		if !strings.Contains(page, "\n"+line+"\n") {
			f.Errorf("the metrics lack %s", line)
		}
	}
}

func posted[T any](f *tiered, path, body string) (answer T) {
	f.Helper()
	f.core.Succeeds(json.Unmarshal([]byte(f.want(200, "POST", path, body)), &answer))
	return answer
}

func TestColdMessagesCountAsPartOfTheirStream(t *testing.T) {
	t.Parallel()
	f := newTiered(t)
	requests := f.target.Requests.Load()
	s := f.stream()
	p := s.Own.Parts
	if s.Messages != tieredMessages || p.ColdMessages+p.LocalMessages != tieredMessages || s.Bytes != p.ColdBytes+p.LocalBytes || s.Bytes < tieredMessages*4000 {
		t.Errorf("%d messages of %d bytes, in the parts %+v", s.Messages, s.Bytes, p)
	}
	if p.FirstOffset != 0 || p.FirstLocalOffset != uint64(p.ColdMessages) || p.PendingBytes != 0 || len(s.Own.Removed) > 0 {
		t.Errorf("parts %+v, removed %v", p, s.Own.Removed)
	}
	if overview := f.want(200, "GET", "/api/overview", ""); !strings.Contains(overview, `"messages_ready":200`) {
		t.Errorf("overview: %s", overview)
	}
	f.wantSeries("rabbitmq_queue_messages 200", fmt.Sprint("millrace_cold_messages ", p.ColdMessages), "millrace_cold_failing 0",
		fmt.Sprint(`millrace_stream_first_local_offset{vhost="/",queue="s"} `, p.FirstLocalOffset))
	if page := f.scrape(); strings.Contains(page, "to_cold") || strings.Contains(page, "disk_full_in") {
		t.Error("the metrics count cold messages as removed, or forecast an outage")
	}
	if list := f.want(200, "POST", "/api/queues/%2F/s/messages/list", `{"count":1}`); !strings.Contains(list, fmt.Sprint("before offset ", p.FirstLocalOffset)) {
		t.Errorf("a list does not say what it leaves out: %.300s", list[strings.LastIndex(list, `{"kind"`):])
	}
	f.want(200, "GET", "/api/disk", "")
	if found := f.findings(monitor.ColdFailing); len(found) > 0 || f.target.Requests.Load() != requests {
		t.Errorf("findings %+v, and %d requests to the target", found, f.target.Requests.Load()-requests)
	}

	f.want(204, "DELETE", "/api/queues/%2F/s", "")
	f.wantSeries(`millrace_messages_removed_total{cause="queue_deleted"} 200`)
	if undo := posted[api.Undo](f, "/api/undo/%2F", `{"queue":"s"}`); undo.Messages != tieredMessages || f.stream().Messages != tieredMessages {
		t.Errorf("the undo counts %d messages, and the stream has %d", undo.Messages, f.stream().Messages)
	}
}

func TestOffsetInTheColdPartHasNotExpired(t *testing.T) {
	t.Parallel()
	f := newTiered(t)
	f.want(200, "DELETE", "/api/stream-offsets/%2F/s?prefix=&expired=true", "")
	if offsets := get[[]api.StoredOffset](f.fixture, "/api/stream-offsets/%2F/s"); len(offsets) != 1 || offsets[0].Expired {
		t.Errorf("offsets %+v", offsets)
	}
	if found := f.findings(monitor.Overtaken); len(found) > 0 {
		t.Errorf("findings %+v", found)
	}
}

func TestLimitCountsTheColdMessagesThatItRemoves(t *testing.T) {
	t.Parallel()
	f := newTiered(t)
	f.send("s", 2*tieredMessages) // a limit removes whole fragments, and the first has a third of the stream
	f.core.Eventually("another fragment", func() bool { return f.stream().Own.Parts.ColdMessages > tieredMessages })
	before := f.stream()
	body := fmt.Sprintf(`{"pattern":"^s","priority":9,"definition":{"max-length-bytes":%d}}`, before.Bytes/2)
	if l := posted[[]api.PolicyLoss](f, "/api/policies/%2F/cap/dry-run", body); len(l) != 1 ||
		l[0].Messages != 3*tieredMessages || l[0].Dropped < 299 || l[0].Dropped > 301 || !l[0].Cold {
		t.Errorf("half of the bytes: %+v", l)
	}
	if l := posted[[]api.PolicyLoss](f, "/api/policies/%2F/cap/dry-run", `{"pattern":"^s","priority":9,"definition":{"max-age":"1h"}}`); len(l) > 0 {
		t.Errorf("an age that no message has: %+v", l)
	}
	f.want(201, "PUT", "/api/policies/%2F/cap", body)
	f.core.Eventually("the count of the removal", func() bool { return f.stream().Own.Removed["maxlen"] > 0 })
	if s := f.stream(); s.Messages+int(s.Own.Removed["maxlen"]) != 3*tieredMessages || len(f.findings(monitor.Overtaken)) != 1 {
		t.Errorf("%d messages, removed %v, findings %+v", s.Messages, s.Own.Removed, f.findings(monitor.Overtaken))
	}
}

func TestAttentionSaysWhyAColdReaderIsPaused(t *testing.T) {
	t.Parallel()
	f := newTiered(t)
	first := f.target.Objects()[0]
	content := f.target.Set(first, []byte("damaged"))
	f.core.ReadStream("s", "reader", "first")
	f.core.Eventually("a finding", func() bool {
		found := f.findings(monitor.ColdReaderPaused)
		return len(found) == 1 && strings.Contains(found[0].Text, cold.ErrContent.Error())
	})
	offsets := fmt.Sprintf("offsets 0 to %d:", f.stream().Own.Parts.FirstLocalOffset-1)
	if found := f.findings(monitor.ColdReaderPaused)[0]; found.Queue != "s" || !strings.Contains(found.Text, `"reader"`) || !strings.Contains(found.Text, offsets) {
		t.Errorf("finding %+v", found)
	}
	f.wantSeries("millrace_cold_paused_readers 1")
	f.addUser("tenant", []string{"management"}, "/")
	f.user = "tenant"
	if found := f.findings(monitor.ColdReaderPaused); len(found) != 1 || strings.Contains(found[0].Text, cold.ErrContent.Error()) {
		t.Errorf("a tenant sees %+v", found)
	}
	f.target.Set(first, content)
	f.core.Eventually("the end of the finding", func() bool { return len(f.findings(monitor.ColdReaderPaused)) == 0 })
}

func TestOutageIsOneFindingWithTheTimeUntilTheDiskIsFull(t *testing.T) {
	t.Parallel()
	f := newTiered(t)
	const history = 500 * 4000
	f.client.Durable("purged")
	f.send("purged", history/4000)
	f.client.MustPurge("purged")
	f.target.Down.Store(true)
	f.client.Stream("s2", nil)
	f.send("s", 100)
	f.send("s2", 100)
	f.core.Eventually("a forecast for both streams", func() bool {
		f.send("s", 1)
		found := f.findings(monitor.ColdFailing)
		return len(found) == 1 && strings.Contains(found[0].Text, "and others") && strings.Contains(found[0].Text, "will be full in") &&
			strings.Contains(found[0].Text, coldtest.ErrDown.Error()) && strings.Contains(f.scrape(), "\nmillrace_cold_disk_full_in_seconds ")
	})
	f.wantSeries("millrace_cold_failing 1")

	filling, m := f.broker.Filling(time.Hour), f.api.Monitor
	if filling.Yields < history || filling.Pending < 200*4000 || filling.Recent != filling.Pending {
		t.Errorf("filling %+v", filling)
	}
	// A second group has as much history as there is free space, and gets 100 MB a second.
	m.Cold.WatchOtherGroups(func(period time.Duration) store.Filling {
		return store.Filling{Yields: tieredFree, Recent: int64(period.Seconds() * 100e6)}
	})
	if left, fills := m.DiskLeft(m.Node()); !fills || left.Truncate(time.Second) != 21*time.Second || !f.findings(monitor.ColdFailing)[0].Urgent {
		t.Errorf("2 GiB at 100 MB/s last %v, %t", left, fills)
	}

	disk, parts := get[api.Disk](f.fixture, "/api/disk"), f.stream().Own.Parts
	for owner, bytes := range map[claims.Owner]int64{claims.Upload: parts.PendingBytes, claims.LocalBytes: parts.LocalBytes - parts.PendingBytes} {
		if !slices.Contains(disk.Owners, api.DiskOwner{Owner: owner, VHost: "/", Queue: "s", Bytes: bytes}) ||
			!slices.ContainsFunc(disk.Files, func(file api.DiskFile) bool { return slices.Contains(file.Claims, owner) }) {
			t.Errorf("no claim %s of %d bytes in %+v", owner, bytes, disk)
		}
	}
}

func TestAttentionSaysThatLocalBytesNeedsABackup(t *testing.T) {
	t.Parallel()
	core := coretest.Open(t)
	f := &tiered{fixture: fixtureOf(t, core.Broker)}
	core.Client().Stream("s", nil)
	core.Policy("^s", amqp.Table{"local-bytes": int64(0)})
	core.Eventually("a finding", func() bool {
		found := f.findings(monitor.ColdFailing)
		return len(found) == 1 && strings.Contains(found[0].Text, "--backup-to")
	})
}

func TestUndoOfAPolicyBringsBackTheColdPartOfAStream(t *testing.T) {
	t.Parallel()
	f := newTiered(t)
	const stricter = `{"pattern":"^s","priority":5,"definition":{"max-length-bytes":4000}}`
	undo := f.applyWith(api.AnyPlan, 200, "PUT", "/api/policies/%2F/short", stricter).Result.Undo.Action
	f.core.Eventually("the loss", func() bool { return f.stream().Messages < tieredMessages })
	lost := tieredMessages - f.stream().Messages
	planned := f.stageOf(200, api.PlanPrefix, undo.Method, undo.Path, string(undo.Body)).Plan
	result := f.applyWith(planned.Token, 200, undo.Method, undo.Path, string(undo.Body)).Result
	if planned.Totals.Sent != lost || result.Totals.Sent != lost || result.Incomplete || f.stream().Messages != tieredMessages {
		t.Errorf("%d were lost; planned %+v, did %+v, and the stream has %d", lost, planned.Steps, result.Steps, f.stream().Messages)
	}
	if again := f.stageOf(200, api.PlanPrefix, undo.Method, undo.Path, string(undo.Body)).Plan; len(again.Steps) != 0 {
		t.Errorf("a repeat has the steps %+v", again.Steps)
	}
}
