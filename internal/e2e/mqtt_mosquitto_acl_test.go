package e2e_test

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/acltest"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	converter "github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

var aclSeed = flag.Uint64("acl.seed", 0, "first seed of the comparison with Mosquitto")

// peerHash is Mosquitto's hash of peerPassword.
const peerHash = "$7$101$dHdlbHZlIGJ5dGVz$v/lj6L3NtZzRH+EyeyPkX06ZV2hBBVZqta7rtt0tD+UEtFehuQLthWWy1s9ZSdmRV5IZqoUymx/Udzry8Wtupw=="

func passwordFile(users ...string) (text string) {
	for _, user := range users {
		text += " " + user + ":" + peerHash + "\n" // without the space, the user # would be a comment
	}
	return text
}

func writeTestFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// startMosquittoWith runs Mosquitto until the test ends, and returns its address.
func startMosquittoWith(t *testing.T, program, passwords, acl string) string {
	t.Helper()
	port := brokertest.FreePort(t)
	conf := fmt.Sprintf("listener %d 127.0.0.1\nuser root\nset_tcp_nodelay true\npassword_file %s\nacl_file %s\n",
		port, writeTestFile(t, "passwd", passwords), writeTestFile(t, "acl", acl))
	runMosquitto(t, program, writeTestFile(t, "mosquitto.conf", conf))
	return fmt.Sprint("127.0.0.1:", port)
}

// aclEvent is a message that reached a subscriber.
type aclEvent struct {
	kind   string // one of aclEventKinds
	client acltest.Client
	topic  string
}

func (e aclEvent) String() string {
	return fmt.Sprintf("%s: user %q, client %q, topic %q", e.kind, e.client.User, e.client.ID, e.topic)
}

var aclEventKinds = []string{"published", "will", "delivered", "retained"}

// The user observer may use every topic. Every user may read aclMarker, which tells a client that no more messages will come.
const observer, aclMarker = "observer", "marker"

var observedFilters = func() []string {
	filters := []string{"#"}
	for _, level := range acltest.DollarLevels {
		filters = append(filters, level+"/#")
	}
	return filters
}()

func withObserver(c *acltest.Case) string {
	acl := c.ACL + "user " + observer + "\ntopic " + strings.Join(observedFilters, "\ntopic ") + "\n"
	for _, user := range c.Users {
		acl += "user " + user + "\ntopic read " + aclMarker + "\n"
	}
	return acl
}

// playACL lets each client subscribe to its filters, publish every topic and leave a will. It returns the messages that arrived, by their
// text. login is put before each user name.
func playACL(t *testing.T, c *acltest.Case, address, login string) map[string]aclEvent {
	events := make(map[string]aclEvent)
	add := func(e aclEvent) { events[e.String()] = e }
	watcher := dialPeer(t, address, login+observer, observer, nil)
	if watcher == nil {
		t.Fatal("the observer cannot log in")
	}
	for _, topic := range c.Topics {
		watcher.publish(topic, "retained", true)
	}
	for _, filter := range observedFilters {
		watcher.subscribe(filter)
	}
	for i, client := range c.Clients {
		p := dialPeer(t, address, login+client.User, client.ID, &mqtt.Will{Topic: []byte(c.Topics[i%len(c.Topics)]), Payload: fmt.Append(nil, "will ", i)})
		if p == nil { // a broker may refuse a forbidden will at once
			if p = dialPeer(t, address, login+client.User, client.ID, nil); p == nil {
				t.Fatalf("%q cannot log in as %q", client.User, client.ID)
			}
		}
		filters := append([]string{aclMarker}, client.Filters...)
		if filters[1][0] != '$' { // Mosquitto 2.0.11 delivers no such topic to a group, whatever the ACL says
			filters[1] = fmt.Sprintf("$share/g%d/%s", i, filters[1])
		}
		if !p.subscribe(filters...) {
			t.Fatalf("%q cannot subscribe to the marker", client.User)
		}
		for _, topic := range c.Topics {
			watcher.publish(topic, "delivered", false)
			p.publish(topic, fmt.Sprint("published ", i), false)
		}
		watcher.publish(aclMarker, "", false)
		for _, m := range p.receivedBefore(aclMarker) {
			if slices.Contains(aclEventKinds, m.payload) {
				add(aclEvent{m.payload, client, m.topic})
			}
		}
		p.DisconnectWithWill()
	}
	watcher.publish("end", "", false)
	for _, m := range watcher.receivedBefore("end") {
		var kind string
		var i int
		if n, _ := fmt.Sscan(m.payload, &kind, &i); n == 2 {
			add(aclEvent{kind, c.Clients[i], m.topic})
		}
	}
	return events
}

// checkACLModel compares what Mosquitto did with the model that the quick tests rely on.
func checkACLModel(t *testing.T, c *acltest.Case, events map[string]aclEvent) {
	for _, client := range c.Clients {
		for _, topic := range c.Topics {
			published, delivered := aclEvent{"published", client, topic}, aclEvent{"delivered", client, topic}
			if _, got := events[published.String()]; got != c.MayWrite(client, topic) {
				t.Errorf("%v is %v in Mosquitto, but not in the model", published, got)
			}
			if _, got := events[delivered.String()]; got && !c.MayRead(client, topic) {
				t.Errorf("%v in Mosquitto, but not in the model", delivered)
			}
		}
	}
}

func TestConvertedACLNeverAllowsMoreThanMosquitto(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	program := findMosquitto(t)
	address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	b := brokertest.Start(t, t.TempDir(), "--mqtt", address, "--sync", "os", "--log-level", "error", "--mqtt-open-subscriptions")
	rounds := testsize.Pick[uint64](8, 12, 1000)
	original, converted := make(map[string]int), make(map[string]int)
	for seed := *aclSeed; seed < *aclSeed+rounds && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c, vhost := acltest.New(seed), fmt.Sprint("v", seed)
			passwords, acl := passwordFile(append(slices.Clone(c.Users), observer)...), withObserver(c)
			defer func() {
				if t.Failed() {
					t.Logf("repeat with -acl.seed %d; the ACL:\n%s", seed, acl)
				}
			}()
			result, err := converter.Migrate(converter.Source{Passwords: []byte(passwords), ACL: []byte(acl), VHost: vhost})
			check(t, err)
			b.Operate(t, "definitions", "import", writeTestFile(t, "users.json", string(result.Definitions)), "--yes") // its guest is no administrator
			want := playACL(t, c, startMosquittoWith(t, program, passwords, acl), "")
			checkACLModel(t, c, want)
			for _, e := range want {
				original[e.kind]++
			}
			for text, e := range playACL(t, c, address, vhost+":") {
				converted[e.kind]++
				_, ok := want[text]
				if !ok && e.kind == "retained" { // Mosquitto misses a few retained messages whose topics it does deliver to the client
					_, ok = want[aclEvent{"delivered", e.client, e.topic}.String()]
				}
				if !ok {
					t.Errorf("only in Millrace: %v", e)
				}
			}
		})
	}
	for _, kind := range aclEventKinds {
		t.Logf("%s: %d in Mosquitto, %d fewer in Millrace", kind, original[kind], original[kind]-converted[kind])
		// Millrace refuses a shared subscription that asks for more than is allowed, where Mosquitto delivers the allowed part.
		if converted[kind] <= original[kind]*3/4 {
			t.Errorf("%s: Millrace allows too little", kind)
		}
	}
}

// testdata/mosquitto/f782ebe.json is what that release made of the same ACL, with the users svc, ann and ann.smith.
const sharedACL = "user svc\ntopic #\npattern readwrite users/%u/#\npattern read devices/%c/#\n"

func TestConvertedUsersStayApart(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	current := filepath.Join(t.TempDir(), "users.json")
	if out := brokertest.Run(t, "definitions", "mosquitto", current, "--acl", writeTestFile(t, "acl", sharedACL),
		"--passwords", writeTestFile(t, "passwd", passwordFile("svc", "ann", "ann.smith"))); out.Code != 0 {
		t.Fatal(out.Stderr)
	}
	address, api := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	flags := []string{"--mqtt", address, "--http", api}
	b := brokertest.Start(t, t.TempDir(), flags...)
	const warning = `import the result" vhost=/ users="[ann ann.smith svc]"`
	named := func() bool { return strings.Contains(b.Stderr.String(), warning) }

	b.Operate(t, "definitions", "import", "testdata/mosquitto/f782ebe.json")
	brokertest.Eventually(t, "the warning of the import", named)
	b = b.Restart(t, flags...)
	brokertest.Eventually(t, "the warning of the start", named)
	t.Run("converted by f782ebe", func(t *testing.T) { checkConvertedUsers(t, b, address, api) })

	b.Operate(t, "definitions", "import", current)
	b = b.Restart(t, flags...)
	t.Run("converted again", func(t *testing.T) { checkConvertedUsers(t, b, address, api) })
	b.Stop()
	if strings.Contains(b.Stderr.String(), "Mosquitto") {
		t.Error("the start still warns")
	}
}

func checkConvertedUsers(t *testing.T, b *brokertest.Broker, address, api string) {
	svc := dialPeer(t, address, "svc", "svc", nil)
	svc.subscribe("#")
	for id, filter := range map[string]string{"a": "users/ann.smith/#", "b": "$share/g/users/ann.smith/#", "*": "devices/+/#", "#": "devices/#"} {
		if dialPeer(t, address, "ann", id, nil).subscribe(filter) {
			t.Errorf("ann as %s subscribes to %s", id, filter)
		}
	}
	smith := dialPeer(t, address, "ann.smith", "smith", nil)
	smith.publish("users/ann/smith/mail", "forged", false)
	smith.publish("users/ann.smith/mail", "own", false)
	dialPeer(t, address, "ann", "c", &mqtt.Will{Topic: []byte("users/ann.smith/will")}).DisconnectWithWill()

	publish := func(key string, headers amqp.Table) func(*brokertest.Chan) {
		return func(c *brokertest.Chan) { c.SendMessage("amq.topic", key, amqp.Publishing{Headers: headers}) }
	}
	for _, attempt := range []struct {
		user string
		do   func(*brokertest.Chan)
	}{
		{"ann.smith", publish("users.ann.smith.mail", nil)},
		{"ann", publish("users.ann\x1fsmith.mail", nil)},
		{"ann", publish("users.ann.x", amqp.Table{"CC": []any{"users.ann\x1fsmith.mail"}})},
		{"ann", publish("users.ann.x", amqp.Table{"BCC": []any{"devices.d7"}})},
		{"ann", func(c *brokertest.Chan) { _, _, _ = c.Get("mqtt-subscription-svcqos0", true) }},
		{"ann", func(c *brokertest.Chan) {
			_ = c.ExchangeDeclare("mqtt-own-exchange", "fanout", false, false, false, false, nil)
		}},
		{"ann", func(c *brokertest.Chan) {
			_, _ = c.QueueDeclare("mqtt-own-queue", false, true, false, false, amqp.Table{"x-dead-letter-exchange": "amq.topic"})
		}},
	} {
		c := b.As(attempt.user, peerPassword, "/").Connect(t)
		attempt.do(c.Chan)
		if err := brokertest.ErrorOf(brokertest.Await(t, "the refusal", c.ChanClosed)); !strings.Contains(fmt.Sprint(err), "refused for user") {
			t.Errorf("the channel was closed with %v", err)
		}
	}
	ann := b.As("ann", peerPassword, "/").Connect(t)
	ann.ConfirmMode()
	ann.SendConfirmed("amq.topic", "users.ann.mail", amqp.Publishing{Body: []byte("AMQP")})

	apitest.Guest.Must(t, http.MethodPut, "http://"+api+"/api/users/ann.smith", `{"tags":"management","password":"`+peerPassword+`"}`)
	for path, body := range map[string]string{
		"exchanges/%2F/amq.topic/publish":          `{"routing_key":"users.ann.smith.mail","properties":{},"payload":"","payload_encoding":"string"}`,
		"queues/%2F/mqtt-subscription-svcqos0/get": `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`,
	} {
		if got := apitest.Do(t, "POST", "http://ann.smith:"+peerPassword+"@"+api+"/api/"+path, body); !strings.Contains(got.Text, "refused for user") {
			t.Errorf("%s: %s", path, got)
		}
	}

	svc.publish(aclMarker, "", false)
	if got, want := svc.receivedBefore(aclMarker), []mqttMessage{{"users/ann.smith/mail", "own"}, {"users/ann/mail", "AMQP"}}; !slices.Equal(got, want) {
		t.Errorf("published: %q, want %q", got, want)
	}
}
