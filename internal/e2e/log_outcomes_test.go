package e2e_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// columns returns some fields of each JSON line that has the first of them.
func columns(t *testing.T, lines string, names ...string) (rows []string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		var fields map[string]any
		check(t, json.Unmarshal([]byte(line), &fields))
		if _, ok := fields[names[0]]; !ok {
			continue
		}
		var row []string
		for _, name := range names {
			row = append(row, fmt.Sprint(fields[name]))
		}
		rows = append(rows, strings.Join(row, ","))
	}
	return rows
}

func wantColumns(t *testing.T, args, names string, want ...string) {
	t.Helper()
	if got := columns(t, run(t, strings.Fields(args+" --json")...), strings.Fields(names)...); !slices.Equal(got, want) {
		t.Errorf("%s: %s\n got %q\nwant %q", args, names, got, want)
	}
}

func connectAs(t *testing.T, b *brokertest.Broker, name string) *brokertest.Client {
	return b.ConnectWith(t, amqp.Config{Properties: amqp.Table{"connection_name": name}})
}

func TestOutcomesTellTwoVersionsOfAWorkerApart(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0")
	url := " --url=http://guest:guest@" + b.Announced(t, "^management API")
	shop, good, bad := connectAs(t, b, "shop"), connectAs(t, b, "v1"), connectAs(t, b, "v2")
	shop.ConfirmMode()
	shop.Declare("dead", brokertest.QueueSpec{Durable: true})
	for _, queue := range []string{"billing", "mail"} {
		shop.Declare(queue, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
		shop.Bind(queue, "order", "amq.direct", nil)
	}
	for n, tenant := range []string{"north", "south", "north", "north"} { // transient, as pika's are
		shop.SendConfirmed("amq.direct", "order", amqp.Publishing{MessageId: fmt.Sprint("o-", n), Body: fmt.Appendf(nil, `{"tenant":%q}`, tenant)})
	}
	bad.Must(bad.Fetch("mail").Ack(false))
	bad.Must(bad.Fetch("billing").Nack(false, true))
	bad.WantReady("billing", 4)
	good.Must(good.Fetch("billing").Ack(false))
	bad.Must(bad.Fetch("billing").Ack(false))
	bad.Must(bad.Fetch("billing").Reject(false))
	bad.WantReady("dead", 1)
	good.WantReady("billing", 1)

	for _, source := range []string{url, " --data=" + b.Dir} { // the broker logs its last acks for the first
		wantColumns(t, "log outcomes --queue billing"+source, "message_id publisher_connection result cause consumer_connection returns",
			"o-0,shop,acked,acked,v1,1", "o-1,shop,acked,acked,v2,0", "o-2,shop,rejected,dead_lettered,v2,0", "o-3,shop,queued,,,0")
		wantColumns(t, "log outcomes --queue dead"+source, "message_id publisher_connection result", "o-2,shop,queued")
		wantColumns(t, "log outcomes --acked-by v2"+source, "message_id queue", "o-0,mail", "o-1,billing")
		wantColumns(t, "log outcomes --limit 1 --queue mail --queue billing"+source, "message_id", "o-0")
		wantColumns(t, "log cat --acked-by v2 --queue billing"+source, "body", `{"tenant":"south"}`)
		wantColumns(t, "log search --acked-by v2 --rejected-by v2 --queue billing"+source, "body", `{"tenant":"north"}`, `{"tenant":"south"}`)
		wantColumns(t, "log cat --kind ack --selector body.tenant='south'"+source, "queue", "billing")
		wantColumns(t, "log export -o "+t.TempDir()+"/a --selector outcome.returns>0"+source, "messages", "1")
		wantColumns(t, "log stat --queue billing --by body.tenant,outcome.consumer_connection"+source, "value messages ended",
			"north,3,2", "south,1,1", "v2,2,2", "<nil>,1,0", "v1,1,1")
	}
	brokertest.Run(t, strings.Fields("log tail -f --acked-by v2"+url)...).WantRefusal(t, 2, "--follow")
	brokertest.Run(t, strings.Fields("log cat --selector outcome.reslt=1"+url)...).WantRefusal(t, 2, "did you mean outcome.result?")

	b.Kill()
	b = brokertest.Start(t, b.Dir)
	wantColumns(t, "log outcomes --queue billing --data="+b.Dir, "result", "acked", "acked", "rejected", "unknown")
	if got := brokertest.Run(t, "log", "cat", "--acked-by", "v1", "--queue", "billing", "--data", b.Dir); !strings.Contains(got.Stderr, "left out 1 message") {
		t.Errorf("no warning of the message whose ack the crash may have lost: %+v", got)
	}
}

func TestOutcomesHideOtherUsersQueuesAndConnections(t *testing.T) {
	t.Parallel()
	b, c, address := startWithPayroll(t)
	url, other, own := " --url=http://clerk:secret@"+address, connectAs(t, b, "other"), connectAs(t, b.As("clerk", "secret", "/"), "own")
	c.SendConfirmed("amq.direct", "both", amqp.Publishing{DeliveryMode: 2, MessageId: "i-2"})
	for _, take := range []struct {
		by    *brokertest.Client
		queue string
	}{{other, "payroll"}, {other, "billing"}, {own, "billing"}} {
		_, found, err := take.by.Get(take.queue, true)
		if err != nil || !found {
			t.Fatalf("get from %s: %v", take.queue, err)
		}
	}
	brokertest.Eventually(t, "the last ack", func() bool { return strings.Contains(run(t, "log", "outcomes", "--data", b.Dir), "connection own") })
	wantColumns(t, "log outcomes"+url, "message_id queue publisher_user result consumer_user consumer_connection",
		"i-1,billing,,acked,,", "i-2,billing,,acked,clerk,own")
	wantColumns(t, "log outcomes --acked-by own"+url, "message_id", "i-2")
	wantColumns(t, "log stat --by outcome.queue,outcome.consumer_connection,outcome.publisher_user"+url, "value messages", "billing,2", "<nil>,1", "own,1", "<nil>,2")
	for _, filter := range []string{"--acked-by other", "--acked-by guest", "--selector outcome.queue='payroll'", "--selector outcome.publisher_user='guest'"} {
		wantColumns(t, "log cat --kind publish,ack "+filter+url, "lsn")
	}
}

func TestOutcomesOfABackupIncludeTheAcksAfterTheRange(t *testing.T) {
	t.Parallel()
	b := newBackedUp(t)
	b.start(t.TempDir())
	sendOrders(t, b.Broker, "kept", 0, 60)
	c := connectAs(t, b.Broker, "v2")
	c.Must(c.Fetch("kept").Ack(false))
	c.Disconnect()
	b.Stop()
	first := columns(t, b.run("log cat --kind publish --limit 1 --json").Stdout, "lsn")[0]
	for _, command := range []string{"log outcomes", "log cat --acked-by v2", "log stat --by outcome.result"} {
		if got := b.run(command + " --to " + first); got.Code != 0 || !strings.Contains(got.Stdout, "acked") && !strings.Contains(got.Stdout, "o-0") ||
			strings.Contains(got.Stdout, "queued") {
			t.Errorf("%s: %+v", command, got)
		}
	}
}
