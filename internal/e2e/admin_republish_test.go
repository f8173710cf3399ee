package e2e_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	direct "github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestMessagesAreShownAndPublishedAgainExactly(t *testing.T) {
	t.Parallel()
	b, api := startManaged(t)
	c := b.Connect(t)
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	publisher, err := direct.NewPublisher(dialClient(t, b.URL), direct.PublisherConfig{})
	c.Must(err)
	p := amqp.Properties{Present: amqp.PropertyAppID | amqp.PropertyTimestamp, DeliveryMode: 2, MessageID: "m", Type: "order", Headers: amqp.Table{
		"id": int64(1541815603606036481), "float": float32(2), "price": amqp.Decimal{Scale: 3, Value: 50}, "bytes": []byte{0xff},
		"nested": amqp.Table{"at": amqp.Timestamp(7), "small": int8(-1)},
	}}
	send := func(body string) {
		_, err := publisher.Publish(t.Context(), direct.Publishing{
			Keys: amqp.MakeKeys("", "q"), Header: amqp.AppendHeader(nil, uint64(len(body)), &p), Body: []byte(body),
		})
		c.Must(cmp.Or(err, publisher.Wait(t.Context())))
	}
	send("\xfe\r\n")
	shown := run(t, "queue", "browse", "q", "--json", "--data", b.Dir)
	for _, want := range []string{`"id":1541815603606036481`, `"float":2.0`, `"price":0.050`, `base64 is: /w==`, `"app_id":""`, `"timestamp":0`} {
		if !strings.Contains(shown, want) {
			t.Errorf("%s is missing in %s", want, shown)
		}
	}
	var first struct{ Record int }
	c.Must(json.Unmarshal([]byte(shown), &first))
	republish := func(status int, vhost string, record int, edit string) {
		t.Helper()
		body := fmt.Sprintf(`{"record":%d%s}`, record, edit)
		if got := apitest.Guest.Do(t, "POST", api+"/api/exchanges/"+vhost+"/amq.default/republish", body); got.StatusCode != status {
			t.Fatalf("record %d%s: %s", record, edit, got)
		}
	}
	wantTwins := func() {
		t.Helper()
		if got := drainRaw(t, b.URL, "q"); len(got) != 2 || got[0] != got[1] {
			t.Errorf("want two equal messages, got %q", got)
		}
	}
	republish(200, "%2F", first.Record, "")
	wantTwins()

	p.Type, p.Priority, p.Headers["z"] = "", 3, 1.0
	delete(p.Headers, "id")
	send("")
	republish(200, "%2F", first.Record, `,"properties":{"priority":3,"headers":{"z":1.0}},"remove_properties":["type"],"remove_headers":["id"],
		"payload":"","payload_encoding":"string"`)
	wantTwins()

	b.Operate(t, "vhost", "add", "other")
	b.Operate(t, "permission", "set", "guest", "--vhost", "other", ".*", ".*", ".*")
	republish(400, "other", first.Record, "")
	for _, record := range []int{-1, 0, 1, 1 << 40} {
		republish(400, "%2F", record, "")
	}
	republish(400, "%2F", first.Record, `,"properties":{"user_id":"another"}`)
	republish(400, "%2F", first.Record, `,"remove_properties":["colour"]`)

	b.Operate(t, "queue", "publish", "q", "m", "--header", "ids=[1541815603606036481,1.0]")
	if shown := run(t, "queue", "get", "q", "--data", b.Dir); !strings.Contains(shown, "[1541815603606036481,1.0]") {
		t.Errorf("published %s", shown)
	}
}
