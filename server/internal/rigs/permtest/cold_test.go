package permtest

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// Cold messages come from the backup's target, and pass neither the index nor the log. No row changes the tenant, so all columns share it.
func TestColdPartsApplyThePermissionsOfTheirStream(t *testing.T) {
	b := startBrokerOn(t, tiered)
	v := b.newTenant(t, "")
	defer v.owner.hangUp()
	v.addColdStream()
	columns := []string{"administrator", "no tag", "only administrator", "another virtual host", "no read", "patterns withdrawn", "deleted"}
	for i, k := range kinds {
		if !slices.Contains(columns, k.name) {
			continue
		}
		t.Run(k.name, func(t *testing.T) {
			v.t = t
			p := &player{broker: b, kind: &kinds[i], actor: v.newActor(&kinds[i], 0)}
			for _, r := range coldRows() {
				if !t.Run(r.name, func(t *testing.T) { busy(func() { p.play(t, &r) }) }) {
					t.FailNow() // the next cell would get a new tenant, which has no cold stream
				}
			}
		})
	}
}

// addColdStream declares the stream ledger, whose first message has a secret. It returns when the log has lost that message.
func (v *tenant) addColdStream() {
	v.admin("PUT /api/queues/{vhost}/ledger", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	v.admin("PUT /api/policies/{vhost}/cold", `{"pattern": "^ledger$", "definition": {"local-bytes": 0}}`)
	v.send("", "ledger", secretBody+coldMark)
	brokertest.Eventually(v.t, "the removal of the secret from the log", func() bool {
		v.send("", "ledger", strings.Repeat("x", 100<<10))
		return !bytes.Contains(v.admin("GET /api/search?vhost={vhost}&text="+coldMark, nil), []byte(secretBody))
	})
}

// coldMark follows the secret in the cold message.
const coldMark = "-cold"

func coldRows() []row {
	const ledger = "vhost={vhost}&queue=ledger"
	body := shows(secretBody + coldMark)
	return []row{
		{name: "stream Subscribe", needs: read, effect: body, readOnly: true, play: func(c *cell) {
			conn := c.streamsOver("stream")
			conn.call(wire.Subscribe, uint8(0), "ledger", wire.Start{Kind: wire.StartFirst}, uint16(0), map[string]string{})
			c.begin()
			conn.write(wire.Append(nil, wire.Credit, uint8(0), uint16(1)))
			c.expect(conn, body.shows)
		}},
		{name: "basic.consume", needs: read, effect: body, readOnly: true, play: func(c *cell) {
			conn := c.amqp()
			conn.call(&amqp.BasicQos{PrefetchCount: 1})
			c.begin()
			conn.call(&amqp.BasicConsume{Queue: "ledger", Arguments: amqp.Table{"x-stream-offset": "first"}})
			c.expect(conn, body.shows)
		}},
		streamRequest("ResolveOffsetSpec", read, answers, wire.ResolveOffset, "ledger", wire.Start{Kind: wire.StartTime, Value: 1}).leavesTenant(),
		route("GET /api/search?text=secret&"+ledger, searchBodies, body),
		route("GET /api/log/{command=cat}?limit=1&"+ledger, administer, body),
		route("GET /api/log-commands/{command=cat}?limit=1&"+ledger, searchBodies, body),
		route("GET /api/log-commands/{command=export}?held=true&"+ledger, searchBodies, body),
		route("POST /api/replay/{vhost}", administer|read, body, `{"queue": "ledger", "to_queue": "mine", "dry_run": true}`).leavesTenant(),
		route("POST /api/erase", administer, shows(`"ledger"`), `{"text": "secret-body-cold", "select": {"vhost": "{vhost}"}}`).leavesTenant(),
	}
}
