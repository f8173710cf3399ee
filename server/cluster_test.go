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

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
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
		return rig.Want("the message came back unchanged", string(got.Body) == body, true)
	case <-time.After(rig.Timeout):
		return errors.New("no delivery")
	}
}

// listedConnection is a connection as the API shows it.
type listedConnection struct {
	Name, User string
	SSL        bool
	Subject    string `json:"peer_cert_subject"`
}

// wantListed checks that the leader knows a connection.
func wantListed(leader *rig.Server, wanted listedConnection) error {
	var all []listedConnection
	if err := leader.Socket().Request("GET", "/api/connections", nil, &all); err != nil || !slices.Contains(all, wanted) {
		return fmt.Errorf("the leader lists %+v, %v; want %+v", all, err, wanted)
	}
	return nil
}

func TestAFollowerRelaysItsClients(t *testing.T) {
	t.Parallel()
	cfg, client := withAllPorts(t, server.Config{
		Definitions: writeFile(t, "definitions.json", clusterUsers), MetricsListen: rig.AnyPort,
		MQTT: server.MQTTConfig{Listen: rig.AnyPort, ProxyProtocol: true},
	})
	all := rig.Start(t, rig.Options{Nodes: 3, Config: cfg}).Cluster
	run := func(name string, check func(t *testing.T, leader, follower *rig.Server) error) {
		t.Run(name, func(t *testing.T) {
			all.InOneTerm(t, func(leader, follower *rig.Server) error { return check(t, leader, follower) })
		})
	}

	for name, via := range map[string]transport{"tcp": {}, "tls": {tls: client}, "ws": {webSocket: true}, "wss": {tls: client, webSocket: true}} {
		run("AMQP over "+name, func(t *testing.T, leader, follower *rig.Server) error {
			login, listed := amqp091.Authentication(&amqp091.PlainAuth{Username: "guest", Password: "guest"}), listedConnection{User: "guest"}
			if via.tls != nil {
				login, listed = &amqp091.ExternalAuth{}, listedConnection{User: "ann", SSL: true, Subject: "CN=ann"}
			}
			conn, err := via.open(t, follower, login)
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

		run("AMQP 1.0 over "+name, func(t *testing.T, _, follower *rig.Server) error {
			c, mechanism := via.greet(t, follower), amqp1.Symbol("ANONYMOUS")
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
		changeLeaderUnderAMQP1(t, all, true)
		changeLeaderUnderAMQP1(t, all, false)
	})

	run("the node's certificate logs nobody in", func(t *testing.T, _, follower *rig.Server) error {
		anonymous := client.Clone()
		anonymous.Certificates = nil
		_, err := transport{tls: anonymous}.open(t, follower, &amqp091.ExternalAuth{})
		return rig.Want("login", reason(err), loginRefused)
	})

	run("MQTT behind a proxy", func(t *testing.T, leader, follower *rig.Server) error {
		plain, _, _ := follower.MQTTAddrs()
		connect := func(from net.IP, options ...mqtttest.Option) (mqtt.ReasonCode, error) {
			c, err := mqtttest.Dial(plain[0].String(), mqtt.V311, rig.Timeout)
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
		return errors.Join(annErr, guestErr, rig.Want("ann's code", ann, mqtt.Success), rig.Want("guest is refused", guest.Failed(), true),
			wantListed(leader, listedConnection{Name: fmt.Sprint(remoteClient, ":4711 -> ", plain[0]), User: "ann"}))
	})

	run("HTTP", func(_ *testing.T, _, follower *rig.Server) error {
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
			status, _ := requestAPI(follower, test.method, test.path, test.how)
			faults = append(faults, rig.Want(test.name, status, test.status))
		}
		return errors.Join(faults...)
	})

	run("event stream", func(t *testing.T, leader, follower *rig.Server) error {
		ann := follower.API().As("ann", "secret")
		ann.HTTP.Timeout = rig.Timeout
		answer, err := ann.Open(t.Context(), "GET", "/api/live?get=/api/vhosts", nil)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if err := leader.Socket().Request("PUT", "/api/vhosts/later", map[string]string{}, nil); err != nil {
			return err
		}
		for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
			if strings.Contains(lines.Text(), "later") {
				return nil
			}
		}
		return errors.New("the stream has ended without the new virtual host")
	})

	run("each node answers for itself", func(t *testing.T, leader, follower *rig.Server) error {
		countsQueues := func(n *rig.Server) bool {
			return strings.Contains(apitest.At("http://"+n.MetricsAddr().String()).Show("/metrics"), "\nrabbitmq_queues")
		}
		status, err := follower.Status()
		rig.Must(t, err)
		return errors.Join(
			rig.Want("status", status.Node, follower.Config.Cluster.NodeName),
			rig.Want("probe", apitest.At("http://"+follower.HTTP).Show("/health/leader"), "503 not the leader"),
			rig.Want("the leader counts queues", countsQueues(leader), true), rig.Want("the follower counts queues", countsQueues(follower), false),
		)
	})

	run("backup and index in any role", func(t *testing.T, leader, follower *rig.Server) error {
		var faults []error
		for _, n := range []*rig.Server{leader, follower} {
			socket, err := control.Dial(n.Config.Data)
			if err != nil {
				return err
			}
			_, err = socket.Backup(t.Context(), t.TempDir())
			faults = append(faults, err, socket.CopyIndex(t.Context(), "index-copy"), os.RemoveAll(filepath.Join(n.Config.Data, "index-copy")))
		}
		return errors.Join(faults...)
	})

	t.Run("a transfer", func(t *testing.T) {
		jar, _ := cookiejar.New(nil) // fails only with options
		rig.Eventually(t, func() error {
			leader, follower, _ := all.Await(t)
			var closings []chan *amqp091.Error
			for _, n := range []*rig.Server{leader, follower} {
				conn, refused := dialServer(n, "ann", "secret", "/")
				if conn == nil {
					return errors.New(refused)
				}
				closings = append(closings, conn.NotifyClose(make(chan *amqp091.Error, 1)))
				mute, _ := transport{}.dial(t, n) // it neither reads nor answers
				io.WriteString(mute, "AMQP\x00\x00\x09\x01")
			}
			browser := apitest.Client{URL: "http://" + follower.HTTP, HTTP: http.Client{Jar: jar, Timeout: rig.Timeout}}
			status := func(method, path string, body any) int {
				answer, _ := browser.Try(t.Context(), method, path, body) // without an answer, the status is 0
				return answer.StatusCode
			}
			err := errors.Join(
				rig.Want("login", status("POST", "/api/session", url.Values{"username": {"ann"}, "password": {"secret"}}), http.StatusNoContent),
				rig.Want("transfer", status("POST", "/api/cluster/transfer", "{}"), http.StatusOK),
			)
			if err != nil {
				return err
			}
			for _, closing := range closings {
				if closed := wait(t, closing); closed == nil || closed.Code != amqp091.ConnectionForced {
					return fmt.Errorf("a client was closed with %v", closed)
				}
			}
			return rig.Want("the session under the new leader", status("GET", "/api/users", nil), http.StatusOK)
		})
	})

	t.Run("a new secret", func(t *testing.T) {
		rig.Must(t, os.Rename(brokertest.NewSecretFile(t), all[0].Config.Cluster.SecretFile))
		for _, n := range all[1:] {
			rig.Must(t, n.ReloadClusterSecret())
		}
		all[0].Stop()
		all[0].Start(t) // it knows only the new secret
		all.Await(t)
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
	all := rig.Start(t, rig.Options{Nodes: 3, Config: server.Config{Definitions: file, First: server.FirstStart{User: "ann", Password: "secret"}}}).Cluster
	all.WantNames(t, "/api/users", "ann")
	all.WantNames(t, "/api/policies", "deleted", "dropped")

	rig.Must(t, os.WriteFile(file, policies("added", "deleted"), 0o600))
	_, follower, _ := all.Await(t)
	rig.Eventually(t, follower.ReloadDefinitions)
	all.WantNames(t, "/api/policies", "added", "deleted")

	for _, path := range []string{"/api/policies/%2F/deleted", "/api/users/ann"} {
		rig.Eventually(t, func() error {
			if err := follower.Socket().Request("DELETE", path, nil, nil); err != nil && !strings.Contains(err.Error(), "404") {
				return err
			}
			return nil
		})
	}
	all.Transfer(t)
	all.WantNames(t, "/api/policies", "added")
	all.WantNames(t, "/api/users")

	rig.Must(t, os.WriteFile(file, []byte(`{"queues": [{"vhost": "missing", "name": "q"}]}`), 0o600))
	all.InOneTerm(t, func(_, follower *rig.Server) error {
		err := follower.ReloadDefinitions()
		return rig.Want(fmt.Sprintf("the error %q names the virtual host", err), err != nil && strings.Contains(err.Error(), "missing"), true)
	})
}

func TestANodeWithoutALeaderHoldsItsClients(t *testing.T) {
	t.Parallel()
	all := rig.New(t, rig.Options{Nodes: 3}).Cluster
	alone := all[1]
	alone.Start(t)
	for probe, status := range map[string]string{"live": "200", "ready": "503", "leader": "503"} {
		if err := alone.Probe(probe, status)(); err != nil {
			t.Error(err)
		}
	}
	if status, err := alone.Status(); err != nil || status.Node != "b" || status.Leader != "" {
		t.Errorf("the status is %+v, %v", status, err)
	}
	began := time.Now()
	held, _ := transport{}.dial(t, alone)
	heldAMQP1 := transport{}.greet(t, alone)
	heldAMQP1.Raw([]byte(amqp1.HeaderSASL))
	if err := alone.Socket().Request("GET", "/api/queues", nil, nil); err == nil || !strings.Contains(err.Error(), "no_leader") {
		t.Errorf("a request for the leader: %v", err)
	}
	if _, err := held.Read(make([]byte, 1)); err != io.EOF || time.Since(began) < 5*time.Second {
		t.Errorf("the client got %v after %v", err, time.Since(began))
	}
	heldAMQP1.ExpectHangUp()

	all[0].Start(t)
	all[2].Start(t)
	rig.Eventually(t, func() error {
		conn, refused := dialServer(alone, "guest", "guest", "/")
		if conn == nil {
			return errors.New(refused)
		}
		return roundTrip(conn)
	})

	rig.Eventually(t, alone.Probe("may-stop", "200"))
	all.Await(t)
	alone.Stop()
	rig.Eventually(t, all[0].Probe("may-stop", "503"))
	if s, err := server.Open(server.Config{Data: alone.Config.Data, Listen: rig.AnyPort}); err == nil {
		s.Shutdown()
		t.Error("a member's folder runs as a single node")
	} else if !strings.Contains(err.Error(), "millrace cluster recover") {
		t.Error(err)
	}
}
