package main_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server"
)

func TestTimelineShowsRelatedMessagesOnEveryPath(t *testing.T) {
	t.Parallel()
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	streams := brokertest.FreeAddress(t, "127.0.0.1")
	b := startWithLogTool(t, nil, func(cfg *server.Config) { cfg.Stream.Listen, cfg.RetainBytes = streams, 1<<30 })
	at := " --data " + b.Data
	runAll(t, "queue declare secret"+at, "user add ann --tags management"+at, "permission set ann ^$ ^$ ^orders$"+at)
	conn, err := amqp.Dial(b.URL)
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	_, err = ch.QueueDeclare("orders", true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "secret"})
	check(t, err)
	check(t, ch.Publish("", "orders", false, false, amqp.Publishing{DeliveryMode: 2, CorrelationId: "7", Headers: amqp.Table{"traceparent": parent}}))
	d, _, err := ch.Get("orders", false)
	check(t, err)
	check(t, d.Reject(false))

	ask := func(user, query string) string {
		client := apitest.At(strings.TrimSuffix(b.HTTPURL, "/"))
		if user != "guest" {
			client = client.As(user, "password")
		}
		response := client.Do(t, "GET", "/api/timeline?"+query, nil)
		var timeline api.Timeline
		check(t, json.Unmarshal([]byte(response.Text), &timeline))
		got := fmt.Sprint(response.StatusCode, timeline.Messages, timeline.More)
		for _, e := range timeline.Entries[:min(len(timeline.Entries), 4)] {
			got += " " + e.Queue + ":" + e.Event
		}
		return got
	}
	const died = "orders:published orders:transfer secret:published"
	brokertest.Eventually(t, "the dead letter", func() bool { return ask("guest", "trace_id="+parent) == "200 2 false "+died })

	var entries []bundle.Entry
	for i := range api.MaxTimelineMessages + 2 {
		p := wire.Properties{wire.CorrelationID: wire.AppendString(nil, "many")}
		if i == 5 {
			p[wire.CorrelationID] = wire.AppendString(nil, "7")
		}
		entries = append(entries, streamtest.Entry(uint64(i), append(p.Append(nil), streamtest.Data("")...)))
	}
	c := streamtest.Dial(t, streams, "/")
	c.Must(streamwire.Create, "events", 0)
	c.Must(streamwire.DeclarePublisher, uint8(0), "", "events")
	c.Publish(entries...)
	for _, c := range [][3]string{
		{"guest", "correlation_id=7", "200 3 false " + died + " events:published"},
		{"guest", "correlation_id=7&to=2001-01-01", "200 0 false"},
		{"guest", "correlation_id=many", "200 100 true" + strings.Repeat(" events:published", 4)},
		{"ann", "correlation_id=7", "200 1 false orders:published orders:transfer"},
		{"ann", "correlation_id=many", "200 0 false"},
		{"ann", "trace_id=7", "400 0 false"},
		{"ann", "correlation_id=", "400 0 false"},
		{"ann", "correlation_id=7&data=elsewhere", "400 0 false"},
	} {
		if got := ask(c[0], c[1]); got != c[2] {
			t.Errorf("%s asks for %s: %s; want %s", c[0], c[1], got, c[2])
		}
	}

	copied := filepath.Join(t.TempDir(), "copy")
	runAll(t, "backup "+copied+at, "log rebuild-index --data "+copied)
	if filters, _ := filepath.Glob(filepath.Join(copied, "filters", "*")); len(filters) == 0 {
		t.Error("rebuild-index has built no filter")
	}
	for _, source := range []string{at, " --url " + b.HTTPURL, " --data " + copied} {
		for args, code := range map[string]int{"7": 0, "absent": 1, "7 --message-id 7": 2} {
			got := runInProcess(t.Context(), strings.Fields("log explain --correlation-id "+args+source)...)
			if got.Code != code || code == 0 && (!strings.Contains(got.Stdout, "offset 5") || !strings.Contains(got.Stdout, "3 messages")) {
				t.Errorf("%s%s: %+v", args, source, got)
			}
		}
	}
}
