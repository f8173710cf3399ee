package contract

import (
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

var accessCases = []defaultsCase{
	{name: "withdrawn topic", inCell: accessWithdrawnTopic},
	{name: "history before the grant", inCell: accessHistory},
	{name: "a reader consumes, purges and undoes", inCell: accessReader},
	{name: "set-aside queue", inCell: accessSetAside},
	{name: "exported files", inCell: accessFiles},
	{name: "topic of a longer name", alone: accessNamesake},
	{name: "events of a second virtual host", alone: accessEvents},
	{name: "logout", alone: accessLogout},
	{name: "certificate for a foreign page", alone: accessForeignPage},
}

// accessUser adds a user whose password is "secret", or changes its read permission.
func accessUser(c *cell, read string) (name string) {
	name = c.vhost + "-ann"
	c.variables["user"] = name
	c.must(`PUT /api/users/$user {"password":"secret","tags":"management"}`)
	c.must(fmt.Sprintf(`PUT /api/permissions/$vhost/$user {"configure":".*","write":".*","read":%q}`, read))
	return name
}

func accessWithdrawnTopic(c *cell) {
	ann := c.site.broker.As(accessUser(c, ".*"), "secret", c.vhost).Connect(c.t)
	ann.Must(ann.ExchangeDeclare("own", "fanout", true, false, false, false, nil))
	for _, queue := range []string{"direct", "indirect", "granted"} {
		_, err := ann.QueueDeclare(queue, true, false, false, false, nil)
		ann.Must(err)
	}
	ann.Bind("direct", "pay.#", "amq.topic", nil)
	ann.Bind("direct", "news.#", "amq.topic", nil)
	ann.Bind("indirect", "", "own", nil)
	ann.Must(ann.ExchangeBind("own", "pay.#", "amq.topic", false, nil))
	c.Bind("granted", "pay.#", "amq.topic", nil)

	c.must(`PUT /api/topic-permissions/$vhost/$user {"exchange":"amq.topic","write":"^news","read":"^news"}`)
	c.SendConfirmed("amq.topic", "pay.bob", brokertest.Persistent("pay"))
	c.SendConfirmed("amq.topic", "news.today", brokertest.Persistent("news"))
	c.WantBodies("direct", "news")
	c.WantReady("indirect", 0)
	c.WantBodies("granted", "pay") // an administrator made this binding

	c.must("DELETE /api/topic-permissions/$vhost/$user")
	c.SendConfirmed("amq.topic", "pay.bob", brokertest.Persistent("again"))
	c.WantBodies("direct", "again")
	c.WantBodies("indirect", "again")
}

func accessHistory(c *cell) {
	c.must("PUT /api/queues/$vhost/orders {}")
	c.Bind("orders", "", "amq.fanout", nil)
	send := func(body string) {
		c.SendConfirmed("amq.fanout", "", brokertest.Persistent(body))
		c.WantBodies("orders", body)
		brokertest.LetRealTimePass(2 * time.Millisecond) // the precision of the log
	}
	send("order before the user")
	accessUser(c, "^mine")
	send("order before the grant")
	accessUser(c, "^(mine|orders|amq)")
	send("order since the grant")
	name := accessUser(c, ".*") // a wider permission keeps the history of the former one

	ann := c.site.broker.As(name, "secret", c.vhost).Connect(c.t)
	_, err := ann.QueueDeclare("mine", true, false, false, false, amqp.Table{"x-backfill-from": "first"})
	ann.Must(err)
	ann.Bind("mine", "", "amq.fanout", nil)
	ann.WantBodies("mine", "order since the grant")
	replayed, err := ann.Consume("orders", "", true, false, false, false, amqp.Table{"x-replay-from": "first"})
	ann.Must(err)
	if first := <-replayed; string(first.Body) != "order since the grant" {
		c.t.Errorf("the replay begins with %q", first.Body)
	}
	found := c.must("GET /api/search?text=order&vhost=$vhost")
	api := strings.Replace(c.site.api, "guest:guest", name+":secret", 1)
	if _, own := accessRequest(c.t, "GET", api+"/api/search?text=order&vhost="+c.vhost, ""); !strings.Contains(found, "before the grant") ||
		strings.Contains(own, "before the") || !strings.Contains(own, "since the grant") {
		c.t.Errorf("an administrator finds %s\nthe user finds %s", found, own)
	}
}

func accessReader(c *cell) {
	c.must("PUT /api/queues/$vhost/orders {}")
	name := accessUser(c, "^$")
	c.must(`PUT /api/permissions/$vhost/$user {"configure":"^$","write":"^$","read":"^orders$"}`)
	for _, body := range []string{"consumed", "purged"} {
		c.SendConfirmed("", "orders", brokertest.Persistent(body))
	}
	api := strings.Replace(c.site.api, "guest:guest", name+":secret", 1)
	run := func(line string, code int) {
		if got := brokertest.Run(c.t, append(strings.Fields(line), "--vhost", c.vhost, "--url", api)...); got.Code != code {
			c.t.Fatalf("%s: got %+v, want the exit code %d", line, got, code)
		}
	}
	run("queue get orders --remove", 0)
	run("undo --queue orders --yes", 1) // consuming is no loss
	run("queue purge orders", 0)
	run("undo --queue orders --yes", 0)
	c.WantBodies("orders", "purged")
	if audit := c.must("GET /api/audit?vhost=$vhost"); !strings.Contains(audit, `"queue.get"`) || strings.Contains(audit, "queue.discard") {
		c.t.Errorf("the audit trail is %s", audit)
	}
}

func accessSetAside(c *cell) {
	c.must("PUT /api/queues/$vhost/payroll {}")
	c.must("PUT /api/queues/$vhost/bank {}")
	c.must(`PUT /api/parameters/shovel/$vhost/wages {"value":{"src-uri":"amqp:///$vhost","src-queue":"payroll","dest-uri":"amqp:///$vhost",
		"dest-queue":"bank","dest-publish-properties":{"user_id":"somebody else"}}}`)
	c.SendConfirmed("", "payroll", brokertest.Persistent("salary"))
	brokertest.Eventually(c.t, "the message to be set aside", func() bool {
		shown, _ := c.do(`POST /api/queues/$vhost/set-aside.wages/get {"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`)
		return strings.Contains(shown, "salary")
	})
	c.must("DELETE /api/parameters/shovel/$vhost/wages")

	ann := c.site.broker.As(accessUser(c, "^(?!payroll)"), "secret", c.vhost).Connect(c.t)
	if got, _, err := ann.Get("set-aside.wages", true); err == nil || !strings.Contains(err.Error(), "holds messages of queue 'payroll'") {
		c.t.Fatalf("got %q and the error %v, want a refusal", got.Body, err)
	}
	accessUser(c, "^(?!bank)")
	ann.NewChannel().WantBodies("set-aside.wages", "salary")
}

func accessFiles(c *cell) {
	c.must("PUT /api/queues/$vhost/mail {}")
	c.SendConfirmed("", "mail", brokertest.Persistent("secret"))
	for _, line := range []string{"log export --force -o $file", "definitions export $file --force"} {
		file := filepath.Join(c.t.TempDir(), "file")
		c.Must(os.WriteFile(file, []byte("{}"), 0o644))
		c.variables["file"] = file
		c.must(line)
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
			c.t.Errorf("%s: got %v, %v; want the mode 0600", line, info, err)
		}
	}
}

func accessNamesake(t *testing.T) {
	address := brokertest.FreeAddress(t, "127.0.0.1")
	s := brokertest.StartSite(t, nil, "--mqtt", address)
	const own = `^users\.{username}\.`
	for _, name := range []string{"ann", "ann.smith"} {
		s.Put(t, "/api/users/"+name, map[string]string{"password": "secret", "tags": ""})
		s.Put(t, "/api/permissions/%2F/"+name, map[string]string{"configure": ".*", "write": ".*", "read": ".*"})
		s.Put(t, "/api/topic-permissions/%2F/"+name, map[string]string{"exchange": "amq.topic", "write": own, "read": own})
	}
	admin, ann := s.Connect(t, "/"), s.Millrace.As("ann", "secret", "/").Connect(t)
	admin.Bind(admin.Declare("audit", brokertest.QueueSpec{Durable: true}), "users.#", "amq.topic", nil)
	ann.Bind(ann.Declare("inbox", brokertest.QueueSpec{Durable: true}), "users.ann.#", "amq.topic", nil)

	phone := mqtttest.DialClient(t, address, mqtt.V311, brokertest.Timeout)
	phone.Connect("phone", mqtttest.Login("guest", "guest"))
	topics := []string{"users/ann.smith/location", "users/ann/v1.5", "users/ann/smith/location"}
	for _, topic := range topics {
		phone.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte(topic), QoS: 1})
	}
	phone.Disconnect()
	admin.WantBodies("audit", topics...)
	ann.WantBodies("inbox", topics[1:]...)
}

func accessEvents(t *testing.T) {
	s := brokertest.StartSite(t, nil)
	s.Put(t, "/api/users/ann", map[string]string{"password": "secret", "tags": ""})
	s.Put(t, "/api/permissions/%2F/ann", map[string]string{"configure": ".*", "write": ".*", "read": ".*"})
	for queue, user := range map[string][2]string{"curious": {"ann", "secret"}, "audit": {"guest", "guest"}} {
		client := s.Millrace.As(user[0], user[1], "/").Connect(t)
		_, err := client.QueueDeclare(queue, true, false, false, false, nil)
		client.Must(err)
		client.Bind(queue, "vhost.*", "amq.rabbitmq.event", nil)
		client.Disconnect()
	}
	s.Kill() // the log has to know who made the bindings
	s.Start(t)
	s.AddVHost(t, "tenant")
	admin := s.Connect(t, "/")
	brokertest.Eventually(t, "the event", func() bool { return admin.Ready("audit") > 0 })
	admin.WantReady("curious", 0)
}

// accessRequest sends a request with a cookie. All nodes are asked under one name, as behind a load balancer.
func accessRequest(t *testing.T, method, address, cookie string) (status int, body string) {
	t.Helper()
	got := apitest.At(address).WithHeader("Cookie", cookie).With(func(r *http.Request) { r.Host = "localhost" }).Do(t, method, "", nil)
	return got.StatusCode, got.Text
}

func accessLogout(t *testing.T) {
	cluster := brokertest.StartCluster(t)
	first := "http://" + cluster.Follower(t).HTTP
	logIn := func() string {
		response := apitest.Do(t, "POST", first+"/api/session", url.Values{"username": {"guest"}, "password": {"guest"}})
		if len(response.Cookies()) != 1 {
			t.Fatalf("login: %s, cookies %v", response, response.Cookies())
		}
		return "millrace=" + response.Cookies()[0].Value
	}
	ended, other := logIn(), logIn()
	if status, body := accessRequest(t, "DELETE", first+"/api/session", ended); status != http.StatusNoContent {
		t.Fatalf("logout: %d %s", status, body)
	}
	check := func() {
		for _, n := range cluster.Nodes {
			for cookie, want := range map[string]int{ended: http.StatusUnauthorized, other: http.StatusOK} {
				if status, body := accessRequest(t, "GET", "http://"+n.HTTP+"/api/global-parameters", cookie); status != want || strings.Contains(body, "logout") {
					t.Errorf("got %d %s, want %d", status, body, want)
				}
			}
		}
	}
	check()
	cluster.Kill()
	cluster.Start(t)
	cluster.AwaitReady(t)
	check()
}

func accessForeignPage(t *testing.T) {
	authority, address := brokertest.NewAuthority(t), brokertest.FreeAddress(t, "127.0.0.1")
	s := brokertest.StartSite(t, authority, "--amqp-wss", address, "--tls-verify", "peer",
		"--tls-ca", authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw))
	s.Put(t, "/api/users/CN=ann", map[string]string{"password": "secret", "tags": ""})
	s.Put(t, "/api/permissions/%2F/CN=ann", map[string]string{"configure": ".*", "write": ".*", "read": ".*"})
	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: authority.ClientConfig(t, &pkix.Name{CommonName: "ann"})}}
	for _, test := range []struct {
		origin string
		login  amqp.Authentication
		want   bool
	}{
		{"https://" + address, &amqp.ExternalAuth{}, true},
		{"https://foreign.example", &amqp.ExternalAuth{}, false},
		{"https://foreign.example", &amqp.PlainAuth{Username: "CN=ann", Password: "secret"}, true},
	} {
		socket, _, err := websocket.Dial(t.Context(), "wss://"+address, &websocket.DialOptions{HTTPClient: browser, HTTPHeader: http.Header{"Origin": {test.origin}}})
		if err != nil {
			t.Fatal(err)
		}
		conn, err := amqp.Open(websocket.NetConn(t.Context(), socket, websocket.MessageBinary), amqp.Config{SASL: []amqp.Authentication{test.login}, Vhost: "/"})
		if (err == nil) != test.want {
			t.Errorf("%s with %s: got the error %v, want a login: %v", test.origin, test.login.Mechanism(), err, test.want)
		}
		if err == nil {
			_ = conn.Close()
		}
		_ = socket.CloseNow()
	}
}
