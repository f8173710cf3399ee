package contract

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const sizeLimit = 32 << 10

// letter is a message in no particular protocol. Properties have STOMP's names, and headers are named after their types.
type letter struct {
	body                string
	properties, headers map[string]any
	ttl                 time.Duration // 0 for none
	ack                 func()        // of a received one; nil if it needs none
}

var richLetter = letter{
	body: strings.Repeat("\x00\xff\n", sizeLimit/4),
	ttl:  time.Hour,
	properties: map[string]any{
		"content-type": "image/png", "content-encoding": "identity", "correlation-id": "request 7", "amqp-message-id": "order 8",
		"priority": 3, "timestamp": 1_700_000_000,
	},
	headers: map[string]any{
		"text": "grüße: a\\b", "empty": "", "integer": int64(-1 << 40), "boolean": true, "float": 1.5,
		"list": []any{"a", int64(2)}, "table": map[string]any{"a": "b"},
	},
}

// only returns the letter without the fields that a protocol lacks.
func (l letter) only(fields string) letter {
	lacks := func(name string, _ any) bool { return !slices.Contains(strings.Fields(fields), name) }
	l.properties, l.headers = maps.Clone(l.properties), maps.Clone(l.headers)
	maps.DeleteFunc(l.properties, lacks)
	maps.DeleteFunc(l.headers, lacks)
	return l
}

// obstacle is a case of the table. All its cells share one broker.
type obstacle struct {
	name      string
	letter    letter
	arguments amqp.Table // of the queue
	// before comes before the senders begin, during while they may be waiting, and after when all have their answers. Each may be nil.
	before, during, after func(*gateway)

	mayRefuse, mustRefuse, expires bool
}

var obstacles = []obstacle{
	{name: "every property", letter: richLetter},
	{name: "empty body"},
	{name: "kill", letter: richLetter, after: (*gateway).killAndStart},
	{name: "TTL", letter: letter{body: "stale", ttl: time.Second}, expires: true, after: func(*gateway) { brokertest.LetRealTimePass(1100 * time.Millisecond) }},
	{name: "size limit", letter: letter{body: strings.Repeat("m", sizeLimit+1)}, mustRefuse: true},
	{name: "full queue", letter: richLetter, arguments: amqp.Table{"x-max-length-bytes": 100, "x-overflow": "reject-publish"}, mustRefuse: true},
	{name: "alarm", letter: richLetter, mayRefuse: true, before: func(g *gateway) { g.setDiskAlarm(true) }, during: func(g *gateway) {
		brokertest.LetRealTimePass(500 * time.Millisecond) // not every protocol shows that its sender waits
		g.setDiskAlarm(false)
	}},
}

// excuse says why a cell does not apply, or returns "".
func (o *obstacle) excuse(in, out *port) string {
	switch {
	case (o.mayRefuse || o.mustRefuse) && out != &ports[0]:
		return "the receiver plays no part"
	case in.onlyStreams && !out.readsStreams:
		return "the receiver cannot read a stream"
	case (in.onlyStreams || out.onlyStreams) && (o.expires || o.arguments != nil):
		return "a stream has only its retention"
	case o.expires && !strings.Contains(in.fields, "ttl"):
		return "the sender cannot set a TTL"
	}
	return ""
}

func TestInAndOut(t *testing.T) {
	brokertest.NeedsProcess(t)
	for _, o := range obstacles {
		t.Run(o.name, func(t *testing.T) {
			t.Parallel()
			g := startGateway(t)
			trips := g.planTrips(&o)
			g.maybe(o.before)
			var answers []chan error
			for _, trip := range trips {
				answer := make(chan error, 1)
				answers = append(answers, answer)
				go func() { answer <- trip.in.send(trip, o.letter.only(trip.in.fields)) }()
			}
			g.maybe(o.during)
			for i, trip := range trips {
				trip.refusal = <-answers[i] // each client has a timeout
			}
			g.maybe(o.after)
			for _, trip := range trips {
				t.Run(trip.in.name+"/"+trip.out.name, func(t *testing.T) {
					trip.t = t
					trip.wantIntactOrTold(&o)
				})
			}
		})
	}
}

// trip is a cell: a message goes in by one port, and out by another.
type trip struct {
	*gateway
	t       *testing.T
	in, out *port
	name    string // of its topic, its queue and its subscriber
	stream  bool   // that queue is a stream
	refusal error
}

func (g *gateway) planTrips(o *obstacle) (all []*trip) {
	c := g.broker.Connect(g.t)
	for i := range ports {
		for j := range ports {
			in, out := &ports[i], &ports[j]
			if reason := o.excuse(in, out); reason != "" {
				g.t.Logf("%s/%s does not apply: %s", in.name, out.name, reason)
				continue
			}
			// MQTT-SN needs no registration for a topic of two letters.
			trip := &trip{gateway: g, t: g.t, in: in, out: out, name: fmt.Sprintf("%c%c", 'a'+i, 'a'+j), stream: in.onlyStreams || out.onlyStreams}
			all = append(all, trip)
			switch {
			case out.subscribe != nil:
				out.subscribe(trip)
				continue
			case trip.stream:
				c.Declare(trip.name, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
			default:
				c.Declare(trip.name, brokertest.QueueSpec{Durable: true, Args: o.arguments})
			}
			c.Bind(trip.name, trip.name, "amq.topic", nil)
		}
	}
	return all
}

// wantIntactOrTold is the promise: the message arrives once, with all that both protocols can express, or else its sender is told.
func (r *trip) wantIntactOrTold(o *obstacle) {
	refused := r.refusal != nil
	if os.IsTimeout(r.refusal) || refused != o.mustRefuse && !o.mayRefuse {
		r.t.Fatalf("the sender's error is %v", r.refusal)
	}
	r.check(ports[0].send(r, letter{body: "end"}))
	next := r.out.receive(r)
	if !refused && !o.expires {
		got, want := next(), o.letter.only(r.in.fields).only(r.out.fields)
		if got.body != want.body {
			r.t.Fatalf("got the body %.30q of %d bytes, want %.30q of %d", got.body, len(got.body), want.body, len(want.body))
		}
		r.wantFields(got.properties, want.properties)
		r.wantFields(got.headers, want.headers)
	}
	if got := next(); got.body != "end" {
		r.t.Errorf("got the unwanted message %.30q; the sender's error is %v", got.body, r.refusal)
	}
}

// wantFields compares the values as text, because some protocols have no other type.
func (r *trip) wantFields(got, want map[string]any) {
	for name, value := range want {
		if bytes, ok := got[name].([]byte); ok {
			got[name] = string(bytes)
		}
		if fmt.Sprint(got[name]) != fmt.Sprint(value) {
			r.t.Errorf("%s is %#v, want %#v", name, got[name], value)
		}
	}
}

func (r *trip) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// gateway is a broker with a listener for every protocol.
type gateway struct {
	t         *testing.T
	broker    *brokertest.Broker
	addresses map[string]string // by flag
	config    string
	flags     []string
}

func startGateway(t *testing.T) *gateway {
	g := &gateway{t: t, addresses: map[string]string{}, config: filepath.Join(t.TempDir(), "millrace.conf")}
	g.flags = []string{"--config", g.config, "--max-message-size", fmt.Sprint(sizeLimit)}
	g.flags = append(g.flags, "--mqtt-sn", "127.0.0.1:0", "--mqtt-sn-user", "guest", "--mqtt-sn-pass", "guest")
	for _, flag := range []string{"listen", "http", "mqtt", "stomp", "stream"} {
		g.addresses[flag] = brokertest.FreeAddress(t, "127.0.0.1")
		g.flags = append(g.flags, "--"+flag, g.addresses[flag])
	}
	g.configure(false)
	g.start(t.TempDir())
	return g
}

func (g *gateway) start(dir string) {
	g.broker = brokertest.Start(g.t, dir, g.flags...)
	g.addresses["mqtt-sn"] = g.broker.MQTTSNAddress(g.t)
}

func (g *gateway) maybe(step func(*gateway)) {
	if step != nil {
		step(g)
	}
}

func (g *gateway) killAndStart() {
	g.broker.Kill()
	g.start(g.broker.Dir)
}

func (g *gateway) configure(alarm bool) {
	limit := map[bool]string{false: "10MB", true: "1000000GB"}[alarm]
	if err := os.WriteFile(g.config, []byte("disk-free-limit = "+limit), 0o600); err != nil {
		g.t.Fatal(err)
	}
}

func (g *gateway) setDiskAlarm(on bool) {
	g.configure(on)
	g.broker.Hangup(g.t, "settings changed")
	brokertest.Eventually(g.t, "the change of the alarm", func() bool {
		_, err := g.request("GET /api/health/checks/alarms")
		return (err != nil) == on
	})
}

func (g *gateway) request(line string) (string, error) {
	return (&cell{t: g.t, site: &site{api: "http://guest:guest@" + g.addresses["http"]}}).request(line)
}

func TestEveryFrontEndHasAPortOrAReason(t *testing.T) {
	reasons := map[string]string{
		"amqpmux": "it only chooses the version of AMQP", "sensor": "it is a part of mqttsn",
		"protocoltest": "it has only tests",
	}
	folders, err := filepath.Glob("../../../server/internal/frontend/*/doc.go")
	if err != nil || len(folders) == 0 {
		t.Fatalf("found no front end: %v", err)
	}
	for _, path := range folders {
		name := filepath.Base(filepath.Dir(path))
		if slices.ContainsFunc(ports, func(p port) bool { return p.name == name }) == (reasons[name] != "") {
			t.Errorf("the front end %s needs either a row in ports or a reason", name)
		}
	}
}
