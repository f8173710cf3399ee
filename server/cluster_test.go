package server_test

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/server/mqtt"
)

const clusterUsers = `{
	"vhosts": [{"name": "/"}],
	"users": [
		{"name": "ann", "password": "secret", "tags": "administrator"}, {"name": "guest", "password": "guest", "tags": "administrator"},
		{"name": "bob", "password": "secret", "tags": "management"}],
	"permissions": [
		{"user": "ann", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
		{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}]}`

// roundTrip publishes a message that spans several frames, and gets it back.
func roundTrip(conn *amqp091.Connection) error {
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	queue, err := ch.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue.Name, "", true, false, false, false, nil)
	if err != nil {
		return err
	}
	body := strings.Repeat("0123456789", 30_000)
	if err := ch.Publish("", queue.Name, false, false, amqp091.Publishing{Body: []byte(body)}); err != nil {
		return err
	}
	select {
	case got := <-deliveries:
		return want("the message came back unchanged", string(got.Body) == body, true)
	case <-time.After(eventTimeout):
		return errors.New("no delivery")
	}
}

func want[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}

// listedConnection is a connection as the API shows it.
type listedConnection struct {
	Name, User string
	SSL        bool
	Subject    string `json:"peer_cert_subject"`
}

// wantListed checks that the leader knows a connection.
func wantListed(leader *node, wanted listedConnection) error {
	var all []listedConnection
	if err := leader.ask.Request("GET", "/api/connections", nil, &all); err != nil || !slices.Contains(all, wanted) {
		return fmt.Errorf("the leader lists %+v, %v; want %+v", all, err, wanted)
	}
	return nil
}

func TestAFollowerRelaysItsClients(t *testing.T) {
	t.Parallel()
	cfg, client := withAllPorts(t, server.Config{
		Definitions: writeFile(t, "definitions.json", clusterUsers), MetricsListen: freePort,
		MQTT: server.MQTTConfig{Listen: freePort, ProxyProtocol: true},
	})
	all := newNodes(t, cfg).start(t)
	run := func(name string, check func(t *testing.T, leader, follower *node) error) {
		t.Run(name, func(t *testing.T) {
			all.inOneTerm(t, func(leader, follower *node) error { return check(t, leader, follower) })
		})
	}

	for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
		run("AMQP over "+name, func(t *testing.T, leader, follower *node) error {
			login, listed := amqp091.Authentication(&amqp091.PlainAuth{Username: "guest", Password: "guest"}), listedConnection{User: "guest"}
			if via.tls != nil {
				login, listed = &amqp091.ExternalAuth{}, listedConnection{User: "ann", SSL: true, Subject: "CN=ann"}
			}
			conn, err := via.open(t, follower.running, login)
			if err != nil {
				return err
			}
			defer conn.Close()
			if via.webSocket { // its client does not know its address
				return roundTrip(conn)
			}
			listed.Name = fmt.Sprint(conn.LocalAddr(), " -> ", conn.RemoteAddr())
			return errors.Join(roundTrip(conn), wantListed(leader, listed))
		})

		run("AMQP 1.0 over "+name, func(t *testing.T, _, follower *node) error {
			c, mechanism := via.greet(t, follower.running), amqp1.Symbol("ANONYMOUS")
			defer c.Cut()
			if via.tls != nil {
				mechanism = "EXTERNAL"
			}
			if err := openWith(c, mechanism); err != nil {
				return err
			}
			return echoAMQP1(c)
		})
	}

	t.Run("AMQP 1.0 at a change of leader", func(t *testing.T) {
		all.changeLeaderUnderAMQP1(t, true)
		all.changeLeaderUnderAMQP1(t, false)
	})

	run("the node's certificate logs nobody in", func(t *testing.T, _, follower *node) error {
		anonymous := client.Clone()
		anonymous.Certificates = nil
		_, err := transport{tls: anonymous}.open(t, follower.running, &amqp091.ExternalAuth{})
		return want("login", reason(err), loginRefused)
	})

	run("MQTT behind a proxy", func(t *testing.T, leader, follower *node) error {
		plain, _, _ := follower.MQTTAddrs()
		connect := func(from net.IP, options ...mqtttest.Option) (mqtt.ReasonCode, error) {
			c, err := mqtttest.Dial(plain[0].String(), mqtt.V311, eventTimeout)
			if err != nil {
				return 0, err
			}
			t.Cleanup(func() { c.Close() })
			header, _ := proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: from, Port: 4711}, plain[0]).Format()
			c.Write(append(header, mqtttest.ConnectPacket(c.Version, "", options...)...)) // in one write, which the relay must split
			p, err := c.Read()
			ack, malformed := mqtt.ParseConnack(p, c.Version)
			return ack.Code, errors.Join(err, malformed)
		}
		ann, annErr := connect(remoteClient, mqtttest.Login("ann", "secret"))
		guest, guestErr := connect(net.IPv4(127, 0, 0, 1))
		return errors.Join(annErr, guestErr, want("ann's code", ann, mqtt.Success), want("guest is refused", guest.Failed(), true),
			wantListed(leader, listedConnection{Name: fmt.Sprint(remoteClient, ":4711 -> ", plain[0]), User: "ann"}))
	})

	run("HTTP", func(_ *testing.T, _, follower *node) error {
		forwarded := func(r *http.Request) {
			r.SetBasicAuth("guest", "guest")
			r.Header.Set("X-Forwarded-For", remoteClient.String())
		}
		claimsOperator := func(r *http.Request) {
			r.Header.Set("Millrace-Client", base64.StdEncoding.EncodeToString([]byte(`{"protocol":"operator"}`)))
		}
		var faults []error
		for _, test := range []struct {
			name, method, path string
			how                func(*http.Request)
			status             int
		}{
			{"local guest", "GET", "/api/users", basic("guest", "guest"), http.StatusOK},
			{"guest behind a proxy", "GET", "/api/users", forwarded, http.StatusUnauthorized},
			{"user without the tag", "GET", "/api/users", basic("bob", "secret"), http.StatusUnauthorized},
			{"client that describes itself", "GET", "/api/users", claimsOperator, http.StatusUnauthorized},
			{"the route for definitions files", "POST", "/cluster/definitions", basic("ann", "secret"), http.StatusNotFound},
			{"console", "GET", "/", basic("", ""), http.StatusOK},
		} {
			status, _ := follower.request(test.method, test.path, test.how)
			faults = append(faults, want(test.name, status, test.status))
		}
		return errors.Join(faults...)
	})

	run("event stream", func(_ *testing.T, leader, follower *node) error {
		answer, err := (&http.Client{Timeout: eventTimeout}).Get("http://ann:secret@" + follower.HTTPAddr().String() + "/api/live?get=/api/vhosts")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if err := leader.ask.Request("PUT", "/api/vhosts/later", map[string]string{}, nil); err != nil {
			return err
		}
		for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
			if strings.Contains(lines.Text(), "later") {
				return nil
			}
		}
		return errors.New("the stream has ended without the new virtual host")
	})

	run("each node answers for itself", func(t *testing.T, leader, follower *node) error {
		countsQueues := func(n *node) bool {
			return strings.Contains(answerOf("http://"+n.MetricsAddr().String()+"/metrics"), "\nrabbitmq_queues")
		}
		return errors.Join(
			want("status", follower.ask.Status(t).Node, follower.cfg.Cluster.NodeName),
			want("probe", answerOf(follower.ask.API+"/health/leader"), "503 not the leader"),
			want("the leader counts queues", countsQueues(leader), true), want("the follower counts queues", countsQueues(follower), false),
		)
	})

	run("backup and index in any role", func(t *testing.T, leader, follower *node) error {
		var faults []error
		for _, n := range []*node{leader, follower} {
			socket, err := control.Dial(n.cfg.Data)
			if err != nil {
				return err
			}
			_, err = socket.Backup(t.Context(), t.TempDir())
			faults = append(faults, err, socket.CopyIndex(t.Context(), "index-copy"), os.RemoveAll(filepath.Join(n.cfg.Data, "index-copy")))
		}
		return errors.Join(faults...)
	})

	t.Run("a transfer", func(t *testing.T) {
		jar, _ := cookiejar.New(nil) // fails only with options
		browser := &http.Client{Jar: jar, Timeout: eventTimeout}
		status := func(answer *http.Response, err error) int {
			if err != nil {
				return 0
			}
			answer.Body.Close()
			return answer.StatusCode
		}
		eventually(t, func() error {
			leader, follower, _ := all.await(t)
			var closings []chan *amqp091.Error
			for _, n := range []*node{leader, follower} {
				conn, refused := n.dial("ann", "secret", "/")
				if conn == nil {
					return errors.New(refused)
				}
				closings = append(closings, conn.NotifyClose(make(chan *amqp091.Error, 1)))
				mute, _ := transport{}.dial(t, n.running) // it neither reads nor answers
				io.WriteString(mute, "AMQP\x00\x00\x09\x01")
			}
			api := follower.ask.API + "/api/"
			err := errors.Join(
				want("login", status(browser.PostForm(api+"session", url.Values{"username": {"ann"}, "password": {"secret"}})), http.StatusNoContent),
				want("transfer", status(browser.Post(api+"cluster/transfer", "application/json", strings.NewReader("{}"))), http.StatusOK),
			)
			if err != nil {
				return err
			}
			for _, closing := range closings {
				if closed := wait(t, closing); closed == nil || closed.Code != amqp091.ConnectionForced {
					return fmt.Errorf("a client was closed with %v", closed)
				}
			}
			return want("the session under the new leader", status(browser.Get(api+"users")), http.StatusOK)
		})
	})

	t.Run("a new secret", func(t *testing.T) {
		must(t, os.Rename(brokertest.NewSecretFile(t), all[0].cfg.Cluster.SecretFile))
		for _, n := range all[1:] {
			must(t, n.ReloadClusterSecret())
		}
		all[0].stop()
		all[0].start(t) // it knows only the new secret
		all.await(t)
	})
}

func TestDefinitionsAndTheFirstUserAreNotAppliedAgainByANewLeader(t *testing.T) {
	t.Parallel()
	policies := func(names ...string) []byte {
		for i, name := range names {
			names[i] = `{"vhost": "/", "name": "` + name + `", "pattern": "x", "definition": {"max-length": 1}}`
		}
		return []byte(`{"policies": [` + strings.Join(names, ",") + `]}`)
	}
	file := writeFile(t, "definitions.json", string(policies("dropped", "deleted")))
	all := newNodes(t, server.Config{Definitions: file, First: server.FirstStart{User: "ann", Password: "secret"}}).start(t)
	all.wantNames(t, "/api/users", "ann")
	all.wantNames(t, "/api/policies", "deleted", "dropped")

	must(t, os.WriteFile(file, policies("added", "deleted"), 0o600))
	_, follower, _ := all.await(t)
	eventually(t, follower.ReloadDefinitions)
	all.wantNames(t, "/api/policies", "added", "deleted")

	for _, path := range []string{"/api/policies/%2F/deleted", "/api/users/ann"} {
		eventually(t, func() error {
			if err := follower.ask.Request("DELETE", path, nil, nil); err != nil && !strings.Contains(err.Error(), "404") {
				return err
			}
			return nil
		})
	}
	all.transfer(t)
	all.wantNames(t, "/api/policies", "added")
	all.wantNames(t, "/api/users")

	must(t, os.WriteFile(file, []byte(`{"queues": [{"vhost": "missing", "name": "q"}]}`), 0o600))
	all.inOneTerm(t, func(_, follower *node) error {
		err := follower.ReloadDefinitions()
		return want(fmt.Sprintf("the error %q names the virtual host", err), err != nil && strings.Contains(err.Error(), "missing"), true)
	})
}

func TestANodeWithoutALeaderHoldsItsClients(t *testing.T) {
	t.Parallel()
	all := newNodes(t, server.Config{})
	alone := all[1]
	alone.start(t)
	for probe, status := range map[string]string{"live": "200", "ready": "503", "leader": "503"} {
		if err := alone.probe(probe, status)(); err != nil {
			t.Error(err)
		}
	}
	if status := alone.ask.Status(t); status.Node != "b" || status.Leader != "" {
		t.Errorf("the status is %+v", status)
	}
	began := time.Now()
	held, _ := transport{}.dial(t, alone.running)
	heldAMQP1 := transport{}.greet(t, alone.running)
	heldAMQP1.Raw([]byte(amqp1.HeaderSASL))
	if err := alone.ask.Request("GET", "/api/queues", nil, nil); err == nil || !strings.Contains(err.Error(), "no_leader") {
		t.Errorf("a request for the leader: %v", err)
	}
	if _, err := held.Read(make([]byte, 1)); err != io.EOF || time.Since(began) < 5*time.Second {
		t.Errorf("the client got %v after %v", err, time.Since(began))
	}
	heldAMQP1.ExpectHangUp()

	all[0].start(t)
	all[2].start(t)
	eventually(t, func() error {
		conn, refused := alone.dial("guest", "guest", "/")
		if conn == nil {
			return errors.New(refused)
		}
		return roundTrip(conn)
	})

	eventually(t, alone.probe("may-stop", "200"))
	all.await(t)
	alone.stop()
	eventually(t, all[0].probe("may-stop", "503"))
	if s, err := server.Open(server.Config{Data: alone.cfg.Data, Listen: freePort}); err == nil {
		s.Shutdown()
		t.Error("a member's folder runs as a single node")
	} else if !strings.Contains(err.Error(), "millrace cluster recover") {
		t.Error(err)
	}
}
