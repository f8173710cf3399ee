package contract

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func TestAnErasureSelectsExactly(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	node := brokertest.StartSite(t, nil, append([]string{"--mqtt", "127.0.0.1:0"}, scaledDown...)...)
	s := &site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP, folders: []string{node.Millrace.Dir}}
	for name, test := range map[string]func(*leak){
		"whole words and phrases":               (*leak).selectWholeWords,
		"the levels of an MQTT topic":           (*leak).selectTopics,
		"every filter after normalisation":      (*leak).selectNormalized,
		"a guess needs consent":                 (*leak).selectGuesses,
		"headers that name an original":         (*leak).selectStamped,
		"the trace of one of two equal commits": (*leak).selectSharedTrace,
		"bodies that only resemble a format":    (*leak).selectAmongNoise,
	} {
		t.Run(name, func(t *testing.T) { test(s.newLeak(t, nil)) })
	}
}

// planErasure returns the dry run of a request with some fields, in the cell's virtual host.
func (c *leak) planErasure(fields string) (plan api.Erase) {
	c.t.Helper()
	c.Must(json.Unmarshal([]byte(c.must("POST /api/erase?vhost=$vhost {"+fields+"}")), &plan))
	return plan
}

// wantCounts checks a plan's messages, near matches, guesses and doubts.
func (c *leak) wantCounts(fields string, want [4]int) {
	c.t.Helper()
	if p := c.planErasure(fields); [4]int{p.Messages, p.Near, p.Guessed, len(p.Doubts)} != want {
		c.t.Errorf("%s: want the messages, near matches, guesses and doubts %v, got %+v", fields, want, p.Erasable)
	}
}

func (c *leak) sendBodies(bodies ...string) {
	for _, body := range bodies {
		c.SendConfirmed("", "orders", brokertest.Persistent(body))
	}
}

func (c *leak) selectWholeWords() {
	c.sendBodies("Ann Lee <ann@example.org>", "again ann@example.org.", "Ann Smith with Bruce Lee")
	c.SendConfirmed("", "orders", amqp.Publishing{Headers: amqp.Table{"to": "joann@example.org"}, Body: []byte("ann@example.org.uk")})
	c.Must(c.Fetch("orders").Ack(false))
	c.WantReady("orders", 3)
	c.wantCounts(`"text":"ann@example.org"`, [4]int{2, 1, 0, 0})
	c.wantCounts(`"select":{"body":"ann@example.org"}`, [4]int{2, 1, 0, 0})
	c.wantCounts(`"select":{"body":"ann@example.org","partial":"true"}`, [4]int{3, 0, 0, 0})
	c.wantCounts(`"text":"Ann Lee"`, [4]int{1, 1, 0, 0})
	c.wantOutput("erase Ann Lee", "2 messages to erase")
	c.wantOutput("erase ann@example.org", "body: Ann Lee <ann@example.org>\n", "waits in orders\n    body: again ann@example.org.\n", "Near matches that stay: 1.",
		"header to: joann@example.org")
	if p := c.planErasure(`"text":"ann@example.org"`); p.Waiting != 1 || len(p.Shown[0].WaitsIn) > 0 {
		c.t.Errorf("only the second message waits, but the plan is %+v", p.Erasable)
	}
	if out := c.must("erase ann@example.org --yes"); strings.Contains(out, "ann@") {
		c.t.Errorf("the result has the erased text: %s", out)
	}
	c.WantBodies("orders", "Ann Smith with Bruce Lee", "ann@example.org.uk")
}

func (c *leak) selectTopics() {
	c.Must(c.QueueBind("orders", "#", "amq.topic", false, nil))
	for _, version := range []mqtt.Version{mqtt.V311, mqtt.V5} {
		device := mqtttest.DialClient(c.t, c.site.broker.Announced(c.t, "^MQTT "), version, brokertest.Timeout)
		device.Connect(fmt.Sprint("device", version), mqtttest.Login(c.vhost+":guest", "guest"))
		for _, topic := range []string{"users/tom/loc", "users/tom.berg/loc", "users/ann.lee/loc", "users/mary.ann.lee", "users/ann/lee", "u/kim@example.org/loc"} {
			if code := device.Publish(mqtt.Publish{QoS: 1, ID: 1, Topic: []byte(topic), Payload: []byte("x")}); code.Failed() {
				c.t.Fatalf("%s: %s", topic, code)
			}
		}
	}
	c.wantCounts(`"select":{"key":"users/tom/#"}`, [4]int{2, 0, 0, 0})
	c.wantCounts(`"text":"tom"`, [4]int{2, 2, 0, 0})
	c.wantCounts(`"text":"ann.lee"`, [4]int{4, 2, 0, 0}) // the log has users/ann/lee only as its routing key
	c.wantCounts(`"select":{"key":"users/ann.lee/#"}`, [4]int{2, 0, 0, 0})
	c.wantCounts(`"text":"kim@example.org"`, [4]int{2, 0, 0, 0})
	c.wantOutput("erase --key users/tom.berg/#", "routing_key: users/tom.berg/loc\n")
}

func (c *leak) selectNormalized() {
	const composed, decomposed = "Jos\u00e9", "Jose\u0301"
	c.Must(c.QueueBind("orders", "#", "amq.topic", false, nil))
	for _, name := range []string{composed, decomposed, "Jose"} {
		body := strings.ReplaceAll(`{"name":"`+name+`"}`, "\u0301", `\u0301`)
		c.SendConfirmed("amq.topic", name, amqp.Publishing{MessageId: name, Headers: amqp.Table{"name": name}, Body: []byte(body)})
	}
	for _, fields := range []string{
		`"text":"%s"`, `"select":{"body":"%s"}`, `"select":{"body-regexp":"%s"}`, `"select":{"message-id":"%s"}`, `"select":{"key":"%s"}`,
		`"select":{"header":"name=%s"}`, `"select":{"selector":"body.name = '%s'"}`, `"select":{"where":"headers.name == '%s'"}`,
	} {
		near := 0
		if strings.HasPrefix(fields, `"text"`) {
			near = 1 // the name without its accent
		}
		c.wantCounts(fmt.Sprintf(fields, decomposed), [4]int{2, near, 0, 0})
	}
	c.wantCounts(`"select":{"selector":"name <> '`+composed+`'"}`, [4]int{1, 0, 0, 0})
}

func (c *leak) selectGuesses() {
	other := c.site.newLeak(c.t, nil)
	for _, in := range []*leak{c, other} {
		for _, customer := range []string{"ann", "bob"} {
			in.SendConfirmed("", "orders", amqp.Publishing{Headers: amqp.Table{"customer": customer}, Body: []byte("renew")})
		}
		in.must("log export --queue orders -o $file")
		in.must("log import $file --to-queue dead")
	}
	const ofAnn = `"select":{"queue":"orders","header":"customer=ann"}`
	c.wantCounts(ofAnn, [4]int{1, 0, 1, 0})
	c.wantCounts(ofAnn+`,"include_guesses":true`, [4]int{2, 0, 1, 0})
	c.must("erase --queue orders --header customer=bob --include-guesses --yes")
	c.WantReady("dead", 1)
	if _, err := c.do("erase --queue orders --header customer=ann --yes"); err == nil || !strings.Contains(err.Error(), "Guessed copies, which stay:\n  record") {
		c.t.Errorf("want a failure that lists the guess, got %v", err)
	}
	c.WantReady("orders", 0)
	c.WantReady("dead", 1)
	other.WantReady("dead", 2)
}

// selectStamped has a client pass on two equal messages with the headers of a replay.
func (c *leak) selectStamped() {
	c.sendBodies("renew", "renew")
	var first int
	for line := range strings.Lines(c.must("log cat --json --queue orders --kind publish")) {
		var r struct {
			LSN  int
			Time string
		}
		c.Must(json.Unmarshal([]byte(line), &r))
		c.SendConfirmed("", "dead", amqp.Publishing{Headers: amqp.Table{"x-millrace-lsn": int64(r.LSN), "x-millrace-time": r.Time}, Body: []byte("renew")})
		if first == 0 {
			first = r.LSN
		}
	}
	c.wantCounts(fmt.Sprintf(`"select":{"to":"%d"}`, first), [4]int{2, 0, 0, 0})
	c.wantCounts(fmt.Sprintf(`"select":{"header":"x-millrace-lsn=%d"}`, first), [4]int{2, 0, 0, 0})
}

func (c *leak) selectSharedTrace() {
	c.trace()
	tx, err := c.Conn.Channel()
	c.Must(err)
	c.Must(tx.Tx())
	for _, key := range []string{"1", "2"} {
		c.Must(tx.Publish("", "orders", false, false, amqp.Publishing{CorrelationId: key, Body: []byte("renew")}))
	}
	c.Must(tx.TxCommit())
	c.wantCounts(`"select":{"where":"correlation_id == '1'"}`, [4]int{1, 0, 2, 0})
	c.wantCounts(`"select":{"queue":"orders"}`, [4]int{4, 0, 0, 0})
}

func (c *leak) selectAmongNoise() {
	const noise = "\x91\xfe\x03\x80\xff\x00\xfd\x17\xa9\xb1"
	c.sendBodies("\xc3\x01"+noise, "\xd9\xd9\xf7"+noise, "Obj\x01"+noise, "\x1f\x8b\x08"+noise, "\x28\xb5\x2f\xfd"+noise, noise, "{oops", `{"id":"c-981"}`)
	for _, fields := range []string{`"text":"c-981"`, `"text":"c-981","select":{"decode-as":"auto"}`, `"select":{"body":"c-981"}`, `"select":{"selector":"body.id = 'c-981'"}`} {
		c.wantCounts(fields, [4]int{1, 0, 0, 0})
	}
	c.sendBodies("\x0a\x05c-981")
	c.wantCounts(`"select":{"selector":"body.id = 'c-981'"}`, [4]int{1, 0, 0, 1})
	c.SendConfirmed("", "orders", amqp.Publishing{ContentEncoding: "gzip", Body: []byte(noise)})
	c.wantCounts(`"text":"c-981"`, [4]int{2, 0, 0, 1})
}

func TestAnErasureDoubtsWhatCompactionHides(t *testing.T) {
	t.Parallel()
	_, c := leakOnNode(t, "--retain-bytes=0")
	for _, queue := range []string{"orders", "dead"} {
		c.Must(c.QueueBind(queue, "", "amq.fanout", false, nil))
	}
	c.SendConfirmed("amq.fanout", "", brokertest.Persistent("twice"))
	c.Must(c.Fetch("dead").Ack(false))
	c.wantCounts(`"select":{"acked-by":"guest","body":"twice"}`, [4]int{1, 0, 0, 0})
	brokertest.Eventually(t, "a compaction", func() bool {
		c.passThrough(volume{32, 32 << 10}, "work")
		return c.hasLogFile("00000000000000000001-*.old")
	})
	for _, filter := range []string{
		`"publisher":"guest"`, `"selector":"outcome.publisher_user = 'guest'"`, `"acked-by":"guest"`, `"selector":"outcome.result = 'acked'"`, `"queue":"dead"`,
	} {
		p := c.planErasure(`"text":"twice","select":{` + filter + `}`)
		if p.Messages > 0 || !slices.ContainsFunc(p.Doubts, func(doubt string) bool { return strings.Contains(doubt, "no longer has") }) {
			t.Errorf("%s: want a doubt, got %+v", filter, p.Erasable)
		}
	}
	c.wantCounts(`"text":"twice","select":{"queue":"orders"}`, [4]int{1, 0, 0, 0})
	c.sendBodies("recent")
	c.wantCounts(`"text":"recent","select":{"publisher":"guest"}`, [4]int{1, 0, 0, 0})
}
