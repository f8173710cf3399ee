package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestClientsReachTheirGroupThroughEveryNode(t *testing.T) {
	t.Parallel()
	c := brokertest.StartGroups(t, 3, 3, "--cluster-election-timeout", "2s", "--cluster-rebalance-after", "0")
	put := func(t *testing.T, path string, body map[string]any) {
		t.Helper()
		if err := c.Nodes[0].Request("PUT", "/api/"+path, body, nil); err != nil {
			t.Fatal(err)
		}
	}
	open := func(t *testing.T, n *brokertest.Node, vhost string) *brokertest.Client {
		client := (&brokertest.Broker{URL: n.URL + vhost}).Connect(t)
		client.ConfirmMode()
		return client
	}
	hosts := []string{"v0", "v1", "v2"}
	for group, vhost := range hosts {
		put(t, "vhosts/"+vhost, map[string]any{"group": group})
		put(t, "permissions/"+vhost+"/guest", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
		put(t, "queues/"+vhost+"/work", map[string]any{"durable": true})
		put(t, "queues/"+vhost+"/moved", map[string]any{"durable": true})
	}

	t.Run("every protocol", func(t *testing.T) {
		for _, vhost := range hosts {
			for _, n := range c.Nodes {
				client := open(t, n, vhost)
				client.SendConfirmed("", "work", brokertest.Persistent("0-9-1"))

				old, err := amqp010test.Dial(n.AMQP, amqp010test.Options{VHost: vhost})
				client.Must(err)
				session, err := old.Attach("work")
				client.Must(err)
				client.Must(errors.Join(session.Publish(amqp010test.Persistent("", "work", "0-10")), old.Close()))

				device, err := tryMQTTLink(n.MQTT, "", mqtttest.Login(vhost+":guest", "guest"))
				client.Must(err)
				client.Must(device.Close())

				modern := amqp1test.Connect(t, dialAMQPPort(t, n), amqp1test.Options{VHost: vhost})
				made := modern.DeclareQueue("made through "+n.Name, nil)
				modern.Close()

				if _, err := client.QueueDeclarePassive("made through "+n.Name, true, false, false, false, nil); err != nil {
					t.Fatalf("%s is not in %s: %v", made, vhost, err)
				}
				client.WantBodies("work", "0-9-1", "0-10")
			}
		}
	})

	t.Run("refusals", func(t *testing.T) {
		var all []func()
		for _, n := range c.Nodes {
			all = append(all, func() {
				if _, err := amqp.Dial(n.URL + "missing"); !strings.Contains(fmt.Sprint(err), "vhost missing not found") {
					t.Errorf("0-9-1 with an unknown virtual host: %v", err)
				}
				_, err := amqp010test.Dial(n.AMQP, amqp010test.Options{VHost: "missing"})
				if closed, ok := errors.AsType[*amqp010test.CloseError](err); !ok || closed.ReplyCode != amqp010.CloseInvalidPath {
					t.Errorf("0-10 with an unknown virtual host: %v", err)
				}
				if _, err := tryMQTTLink(n.MQTT, "", mqtttest.Login("missing:guest", "guest")); !errors.Is(err, errMQTTRefused) {
					t.Errorf("MQTT with an unknown virtual host: %v", err)
				}
			})
		}
		all = append(all, func() {
			if _, err := amqp.Dial(strings.Replace(c.Nodes[0].URL, ":guest@", ":wrong@", 1) + "v1"); !errors.Is(err, amqp.ErrCredentials) {
				t.Errorf("0-9-1 with a wrong password: %v", err)
			}
		}, func() {
			if _, err := tryMQTTLink(c.Nodes[1].MQTT, "", mqtttest.Login("v2:guest", "wrong")); !errors.Is(err, errMQTTRefused) {
				t.Errorf("MQTT with a wrong password: %v", err)
			}
		})
		var checks sync.WaitGroup // each wrong password takes a second
		defer checks.Wait()
		for _, check := range all {
			checks.Go(check)
		}
		modern := amqp1test.New(t, dialAMQPPort(t, c.Nodes[2]))
		if got := modern.SASL("PLAIN", "\x00guest\x00wrong"); got != uint8(amqp1.SASLAuth) {
			t.Errorf("1.0 with a wrong password: outcome %d", got)
		}
	})

	// One shovel pushes to another group, and one pulls from another group.
	t.Run("shovels", func(t *testing.T) {
		shovel := func(from, to string) map[string]any {
			return map[string]any{"value": map[string]any{
				"src-uri": "amqp:///" + from, "src-queue": "moved", "dest-uri": "amqp:///" + to, "dest-queue": "moved",
			}}
		}
		put(t, "parameters/shovel/v0/push", shovel("v0", "v1"))
		put(t, "parameters/shovel/v2/pull", shovel("v1", "v2"))
		source, destination := open(t, c.Nodes[1], "v0"), open(t, c.Nodes[2], "v2")
		var bodies []string
		for i := range 20 {
			bodies = append(bodies, fmt.Sprint(i))
			source.SendConfirmed("", "moved", brokertest.Persistent(bodies[i]))
		}
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the messages", func() bool { return destination.Ready("moved") >= len(bodies) })
		destination.WantBodies("moved", bodies...)
	})
}

func dialAMQPPort(t *testing.T, n *brokertest.Node) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", n.AMQP, brokertest.Timeout)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
